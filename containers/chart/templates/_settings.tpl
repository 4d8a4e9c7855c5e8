{{/*
Settings files. An init container replaces "@NAME@" with that password of the secret, and "@ip@"
with the address of the pod.
*/}}

{{- define "codis.redisTls" -}}
port 0
tls-port {{ . }}
tls-replication yes
tls-cert-file /etc/codis-tls/tls.crt
tls-key-file /etc/codis-tls/tls.key
tls-ca-cert-file /etc/codis-tls/ca.crt
{{- end }}

{{- define "codis.server.conf" -}}
include /etc/codis/server.conf
requirepass "@product@"
masterauth "@product@"
{{- /* Behind a sidecar, the master sees connections from a loopback address. */}}
replica-announce-ip "@ip@"
{{- if .Values.tls.existingSecret }}
{{ include "codis.redisTls" 6379 }}
{{- end }}
{{- /* The included file takes no snapshots, since it has an append-only file. Later lines override these. */}}
{{- if eq (include "codis.directive" (list . "appendonly")) "no" }}
save 3600 1
save 300 100
{{- end }}
{{ .Values.server.settings | default "" }}
{{- end }}

{{- define "codis.sentinel.conf" -}}
include /etc/codis/sentinel.conf
requirepass "@sentinel@"
sentinel sentinel-pass "@sentinel@"
sentinel metrics-bind 0.0.0.0
sentinel metrics-port 9355
{{- if .Values.tls.existingSecret }}
{{ include "codis.redisTls" 26379 }}
{{- end }}
{{- end }}

{{/* What dashboards and proxies share. Pod addresses change, so no certificate can name them. */}}
{{- define "codis.common.toml" -}}
product_name = {{ include "codis.name" . | quote }}
product_auth = "@product@"
sentinel_auth_pass = "@sentinel@"
admin_auth = "@admin@"
{{- if .Values.tls.existingSecret }}
tls_redis = "on"
tls_http = "on"
tls_cert_file = "/etc/codis-tls/tls.crt"
tls_key_file = "/etc/codis-tls/tls.key"
tls_ca_file = "/etc/codis-tls/ca.crt"
tls_verify_name = false
{{- end }}
{{- end }}

{{/*
A TOML file. Takes the name of a value, its settings, the lines on which other pods rely, and
defaults that the settings override.
*/}}
{{- define "codis.toml" -}}
{{ .fixed }}
{{- range $key, $value := .settings }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $.defaults $key $value }}
{{- end }}
{{- end }}
{{- range $key, $value := .defaults }}
{{- if or (kindIs "map" $value) (not (regexMatch "^[-\\w]+$" $key)) }}
{{- fail (printf "%s.%s is not a setting: expected a key of the TOML file with one value" $.name $key) }}
{{- else if regexMatch (printf "(?m)^%s =" $key) $.fixed }}
{{- fail (printf "the chart sets %s itself: remove it from %s" $key $.name) }}
{{- end }}
{{- /* YAML reads off, on, no and yes as booleans. Some keys need the word. */}}
{{- if and (eq $key "session_auth") (not (kindIs "string" $value)) }}
{{- fail (printf "%s.session_auth must be text: put it in quotes, or use --set-string" $.name) }}
{{- else if not (kindIs "bool" $value) }}
{{- else if regexMatch "_after$|_span$|^ha_lease$|^tls_redis$|^tls_http$" $key }}
{{- $value = ternary "on" "off" $value }}
{{- else if hasSuffix "_auth_clients" $key }}
{{- $value = ternary "yes" "no" $value }}
{{- end }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{- define "codis.dashboard.fixed" -}}
{{ include "codis.common.toml" . }}
coordinator_name = "etcd"
coordinator_addr = {{ include "codis.coordinator" . | quote }}
{{- end }}

{{- define "codis.dashboard.toml" -}}
{{ include "codis.toml" (dict
  "name" "dashboard.settings"
  "settings" .Values.dashboard.settings
  "fixed" (include "codis.dashboard.fixed" .)
  "defaults" (dict "sentinel_quorum" (div .Values.sentinel.replicas 2 | add1))) }}
{{- end }}

{{- define "codis.proxy.fixed" -}}
{{ include "codis.common.toml" . }}
{{- if .Values.tls.existingSecret }}
proxy_tls_addr = "0.0.0.0:19443"
proxy_tls_only = true
{{- end }}
{{- with .Values.proxy.sentinelMasters }}
proxy_sentinel_addr = "0.0.0.0:19379"
proxy_sentinel_masters = {{ join "," . | toJson }}
{{- end }}
{{- if (.Values.acl).existingSecret }}
proxy_acl_file = "/etc/codis-acl/users.acl"
{{- end }}
{{- end }}

{{- define "codis.proxy.toml" -}}
{{ include "codis.toml" (dict
  "name" "proxy.settings"
  "settings" .Values.proxy.settings
  "fixed" (include "codis.proxy.fixed" .)
  "defaults" (dict "session_auth" "@session@" "ha_cache" "/data/proxy.routes")) }}
{{- end }}

{{- define "codis.product.toml" -}}
write_ack = "sync"
sentinels = {{ include "codis.sentinels" . | splitList "," | toJson }}
pins = { "1-15" = "any" }
{{- range $index := until (int .Values.groups) }}
{{- $set := list $ (printf "server-%d" (add1 $index)) $.Values.server.replicas 6379 }}

[[groups]]
id = {{ add1 $index }}
servers = {{ include "codis.addresses" $set | splitList "," | toJson }}
{{- end }}
{{- end }}
