{{- /* Refuses values that would break the cluster. `helm template` cannot see a running one. */}}
{{- $name := include "codis.name" . }}
{{- $origin := include "codis.origin" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) }}
{{- fail (printf "the name %q must be a DNS label of at most 40 characters, starting with a letter: set fullnameOverride" $name) }}
{{- end }}

{{- include "codis.refuseOlder" . }}

{{- /* All dependencies of a parent chart share the map `.Release`. */}}
{{- with get .Release (print "codis-ha/" $name) }}
{{- fail (printf "%s and %s would both be named %s: set nameOverride in the values of the new one" (base .) (base $origin) $name) }}
{{- end }}
{{- $_ := set .Release (print "codis-ha/" $name) $origin }}

{{- range $label := list "name" "instance" "component" }}
{{- range $value := list "commonLabels" "podLabels" }}
{{- if hasKey (get $.Values $value | default dict) (print "app.kubernetes.io/" $label) }}
{{- fail (printf "the chart selects its pods by app.kubernetes.io/%s: remove it from %s" $label $value) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Only another alias in the same parent chart may have another name. */}}
{{- $top := print (regexFind "^[^/]+/[^/]+" $origin) "/charts/" }}
{{- /* The running sets by component. */}}
{{- $sets := dict }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $selector := .spec.selector.matchLabels | default dict }}
{{- $instance := get $selector "app.kubernetes.io/instance" }}
{{- $component := get $selector "app.kubernetes.io/component" }}
{{- $its := dig "annotations" "codis-ha/origin" "" .metadata }}
{{- if ne (get $selector "app.kubernetes.io/name") "codis-ha" }}
{{- else if eq $instance $name }}
{{- $_ := set $sets $component . }}
{{- /* An uninstall keeps only the servers, and these have no set while their volumes grow. */}}
{{- else if not (has $component (list "server-1" "proxy")) }}
{{- else if and (hasPrefix (print $.Release.Name "/") $its) (or (eq $its $origin) (not (hasPrefix $top $its))) }}
{{- fail (printf "the release is named %s, and cannot be renamed to %s: restore nameOverride and fullnameOverride" $instance $name) }}
{{- end }}
{{- end }}

{{- /* Later, unknown values are warnings: they must not block the repair of a running cluster. */}}
{{- with include "codis.unknownValues" . }}
{{- if and $.Release.IsInstall (include "codis.isLive" $) (not $sets) }}
{{- fail (printf "correct or remove these values; `helm show values` lists the known ones:%s" .) }}
{{- end }}
{{- end }}

{{- $wanted := dict "sentinel" .Values.sentinel.replicas }}
{{- range $index := until (int (add1 .Values.groups)) }}
{{- $count := lt $index (int $.Values.groups) | ternary $.Values.server.replicas 0 }}
{{- $_ := set $wanted (printf "server-%d" (add1 $index)) $count }}
{{- end }}
{{- range $component, $count := $wanted }}
{{- $set := get $sets $component }}
{{- $advice := "" }}
{{- if not $set }}
{{- /* While volumes grow, the pods have no set, and the hook cannot remove them. */}}
{{- $pod := printf "%s-%s-%d" $name $component (int $count) }}
{{- with and $.Release.IsUpgrade (lookup "v1" "Pod" $.Release.Namespace $pod) }}
{{- $advice = and (not .metadata.ownerReferences) "upgrade with the present numbers first" }}
{{- end }}
{{- else if le (int $set.spec.replicas) (int $count) }}
{{- else if not $.Values.allowShrink }}
{{- $advice = "raise the numbers, or set allowShrink=true to remove them from the cluster" }}
{{- end }}
{{- if $advice }}
{{- fail (printf "these values delete pods of %s-%s: %s" $name $component $advice) }}
{{- end }}
{{- end }}

{{- /* Kubernetes would reject another claim template, after Helm has changed other objects. */}}
{{- range $kind := list "server" "sentinel" "etcd" }}
{{- $size := (get $.Values $kind).storage }}
{{- $bytes := include "codis.bytes" $size | int64 }}
{{- if and $.Release.IsInstall (include "codis.isLive" $) (not $sets) (lt $bytes (eq $kind "etcd" | ternary 500_000_000 1_000_000)) }}
{{- fail (printf "%s.storage is only %d bytes: use a size such as 1Gi" $kind $bytes) }}
{{- end }}
{{- $smaller := list }}
{{- $claims := list }}
{{- range $component, $set := $sets }}
{{- $isRendered := or (eq $component "etcd") (get $wanted $component) }}
{{- range and $isRendered (hasPrefix $kind $component) $set.spec.volumeClaimTemplates | default list }}
{{- $class := .spec.storageClassName | default "" }}
{{- $present := .spec.resources.requests.storage }}
{{- if ne $class ($.Values.storageClass | default "") }}
{{- fail (printf "storageClass cannot change in a running release: set it to %q" $class) }}
{{- else if lt $bytes (include "codis.bytes" $present | int64) }}
{{- fail (printf "volumes cannot shrink: set %s.storage to %s" $kind $present) }}
{{- else if gt $bytes (include "codis.bytes" $present | int64) }}
{{- $smaller = append $smaller $set.metadata.name }}
{{- range until (int $set.spec.replicas) }}
{{- $claims = append $claims (printf "data-%s-%d" $set.metadata.name .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if $smaller }}
{{- $kubectl := print "  kubectl -n " $.Release.Namespace }}
{{- fail (list
  (printf "an upgrade alone cannot grow %s.storage. Run these commands, which stop no pod, and then repeat it:" $kind)
  (printf `%s patch pvc %s -p '{"spec":{"resources":{"requests":{"storage":"%v"}}}}' &&` $kubectl (join " " $claims) $size)
  (printf "%s delete statefulset %s --cascade=orphan" $kubectl (join " " $smaller)) | join "\n") }}
{{- end }}
{{- end }}

{{- /* New pods could not reach the running ones. */}}
{{- with get $sets "server-1" | default (get $sets "proxy") }}
{{- $pod := .spec.template.spec }}
{{- $secrets := dict }}
{{- range $pod.volumes }}
{{- $_ := set $secrets .name (.secret).secretName }}
{{- end }}
{{- if ne (empty $secrets.tls) (empty $.Values.tls.existingSecret) }}
{{- fail "TLS cannot be turned on or off in a running release: restore tls.existingSecret" }}
{{- end }}
{{- /* A release that has never started must remain correctable. */}}
{{- if (.status).readyReplicas }}
{{- if not (contains (print (include "codis.domain" $) ":") (toJson $pod)) }}
{{- fail "clusterDomain cannot change in a running release: restore it, or roll back" }}
{{- end }}
{{- $present := (lookup "v1" "Secret" $.Release.Namespace $secrets.passwords).data }}
{{- $next := (lookup "v1" "Secret" $.Release.Namespace (include "codis.secret" $)).data | default dict }}
{{- range list "product" "sentinel" "admin" }}
{{- if and $present (ne (get $present .) (get $next .)) }}
{{- fail (printf "the password %s cannot change in a running release: restore existingSecret, or first create that secret with the passwords of %s" . $secrets.passwords) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- with (.Values.backup).serviceAccount }}
{{- if and .annotations (not .create) }}
{{- fail "backup.serviceAccount.annotations needs backup.serviceAccount.create=true" }}
{{- end }}
{{- if and .create (regexMatch (printf "^%s-(apply|prepare|toolbox)$" $name) (toString .name)) }}
{{- fail (printf "the chart has its own account %s: choose another backup.serviceAccount.name" .name) }}
{{- end }}
{{- end }}

{{- /* With these settings a pod can be ready, although it cannot do its job. */}}
{{- $ports := dict "proxy" (dict "proxy_addr" 19000 "admin_addr" 11080) "dashboard" (dict "admin_addr" 18080) }}
{{- range $kind, $keys := $ports }}
{{- $settings := (get $.Values $kind).settings | default dict }}
{{- range $key, $port := $keys }}
{{- with get $settings $key }}
{{- if not (regexMatch (printf `^(0\.0\.0\.0|\[::\]|@ip@)?:%d$` $port) (toString .)) }}
{{- fail (printf "the services use port %d: remove %s from %s.settings" $port $key $kind) }}
{{- end }}
{{- end }}
{{- end }}
{{- range list "tls_redis" "tls_http" "proxy_tls_only" }}
{{- if has (get $settings . | toString) (list "on" "true") }}
{{- fail (printf "tls.existingSecret turns TLS on for all pods: remove %s from %s.settings" . $kind) }}
{{- end }}
{{- end }}
{{- end }}
{{- if gt (int (.Values.dashboard.settings).sentinel_quorum) (int .Values.sentinel.replicas) }}
{{- fail "no failover could start: sentinel_quorum in dashboard.settings exceeds sentinel.replicas" }}
{{- end }}
{{- with include "codis.directive" (list . "maxmemory") }}
{{- if not (regexMatch "^[0-9]+[kmg]?b?$" .) }}
{{- fail (printf "Redis cannot read maxmemory %s: write it like 4gb" .) }}
{{- end }}
{{- end }}
