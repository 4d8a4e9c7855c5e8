{{/* The domain of all pods. One headless service lets one wildcard certificate cover them. */}}
{{- define "codis.domain" -}}
{{ .Release.Name }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The addresses of a stateful set, separated by commas. Takes root, name, count and port. */}}
{{- define "codis.addresses" -}}
{{- $root := index . 0 }}
{{- $all := list }}
{{- range $ordinal := until (int (index . 2)) }}
{{- $pod := printf "%s-%s-%d" $root.Release.Name (index $ 1) $ordinal }}
{{- $all = append $all (printf "%s.%s:%d" $pod (include "codis.domain" $root) (index $ 3)) }}
{{- end }}
{{- join "," $all }}
{{- end }}

{{- define "codis.sentinels" -}}
{{ include "codis.addresses" (list . "sentinel" .Values.sentinel.replicas 26379) }}
{{- end }}

{{- define "codis.dashboards" -}}
{{ include "codis.addresses" (list . "dashboard" .Values.dashboard.replicas 18080) }}
{{- end }}

{{- define "codis.coordinator" -}}
{{ include "codis.addresses" (list . "etcd" 3 2379) }}
{{- if .Values.tls.existingSecret -}}
?ca=/etc/codis-tls/ca.crt&cert=/etc/codis-tls/tls.crt&key=/etc/codis-tls/tls.key
{{- end }}
{{- end }}

{{- define "codis.clientPort" -}}
{{ if .Values.tls.existingSecret }}19443{{ else }}19000{{ end }}
{{- end }}

{{- define "codis.secret" -}}
{{ .Values.existingSecret | default (printf "%s-passwords" .Release.Name) }}
{{- end }}

{{/* A job cannot be changed, so each revision has its own. Without Helm the number is always 1. */}}
{{- define "codis.job" -}}
{{- $input := list .Release.Revision .Chart.Version .Chart.AppVersion .Values -}}
{{ .Release.Name }}-apply-{{ toJson $input | sha256sum | trunc 8 }}
{{- end }}

{{/* The labels of the whole release. */}}
{{- define "codis.labels" -}}
app.kubernetes.io/name: codis-ha
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The labels of one set of pods. Takes root and name. */}}
{{- define "codis.selector" -}}
{{ include "codis.labels" .root }}
app.kubernetes.io/component: {{ .name }}
{{- end }}
