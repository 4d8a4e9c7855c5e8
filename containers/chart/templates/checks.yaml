{{- /* Refuses values that would break the product. `helm template` cannot see a running one. */}}
{{- $release := .Release.Name }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,39}$" $release) }}
{{- fail "the release name must be a DNS label of at most 40 characters, starting with a letter" }}
{{- end }}

{{- $wanted := dict "sentinel" .Values.sentinel.replicas "server-1" .Values.server.replicas }}
{{- $_ := set $wanted (printf "server-%d" (add1 .Values.groups)) 0 }}
{{- range $name, $count := $wanted }}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" $release $name) }}
{{- if and $set (not $.Values.allowShrink) (gt (int $set.spec.replicas) (int $count)) }}
{{- $advice := "remove them from the product with codis-admin, then set allowShrink=true" }}
{{- fail (printf "these values delete pods of %s: %s" $set.metadata.name $advice) }}
{{- end }}
{{- end }}

{{- with lookup "v1" "Service" .Release.Namespace (printf "%s-proxy" $release) }}
{{- if ne (int (first .spec.ports).port) (int (include "codis.clientPort" $)) }}
{{- fail "TLS cannot be turned on or off in a running release: restore tls.existingSecret" }}
{{- end }}
{{- end }}
