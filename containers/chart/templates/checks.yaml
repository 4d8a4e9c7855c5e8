{{- /* Refuses values that would break the product. `helm template` cannot see a running one. */}}
{{- $release := .Release.Name }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,39}$" $release) }}
{{- fail "the release name must be a DNS label of at most 40 characters, starting with a letter" }}
{{- end }}

{{- $wanted := dict "sentinel" .Values.sentinel.replicas }}
{{- range $index := until (int (add1 .Values.groups)) }}
{{- $count := lt $index (int $.Values.groups) | ternary $.Values.server.replicas 0 }}
{{- $_ := set $wanted (printf "server-%d" (add1 $index)) $count }}
{{- end }}
{{- range $name, $count := $wanted }}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" $release $name) }}
{{- if and $set (gt (int $set.spec.replicas) (int $count)) }}
{{- $advice := "" }}
{{- if not (dig "metadata" "annotations" "codis-ha/job" "" $set) }}
{{- $advice = "upgrade to this chart with the present numbers first" }}
{{- else if not $.Values.allowShrink }}
{{- $advice = "raise the numbers, or set allowShrink=true to remove them from the product" }}
{{- end }}
{{- if $advice }}
{{- fail (printf "these values delete pods of %s: %s" $set.metadata.name $advice) }}
{{- end }}
{{- end }}
{{- end }}

{{- with lookup "v1" "Service" .Release.Namespace (printf "%s-proxy" $release) }}
{{- if ne (int (first .spec.ports).port) (int (include "codis.clientPort" $)) }}
{{- fail "TLS cannot be turned on or off in a running release: restore tls.existingSecret" }}
{{- end }}
{{- end }}
