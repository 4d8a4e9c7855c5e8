{{/* The prefix of all objects, and the name of the cluster. */}}
{{- define "codis.name" -}}
{{ .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | join "-") }}
{{- end }}

{{/* Identifies this release whatever its name. Each alias in a parent chart has its own path. */}}
{{- define "codis.origin" -}}
{{ .Release.Name }}/{{ dir .Template.BasePath }}
{{- end }}

{{/* The domain of all pods. One headless service lets one wildcard certificate cover them. */}}
{{- define "codis.domain" -}}
{{ include "codis.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The addresses of a stateful set, separated by commas. Takes root, name, count and port. */}}
{{- define "codis.addresses" -}}
{{- $root := index . 0 }}
{{- $all := list }}
{{- range $ordinal := until (int (index . 2)) }}
{{- $pod := printf "%s-%s-%d" (include "codis.name" $root) (index $ 1) $ordinal }}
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
{{ .Values.existingSecret | default (printf "%s-passwords" (include "codis.name" .)) }}
{{- end }}

{{/* A job cannot be changed, so each revision has its own. Without Helm the number is always 1. */}}
{{- define "codis.job" -}}
{{- $input := list .Release.Revision .Chart.Version .Chart.AppVersion .Values -}}
{{ include "codis.name" . }}-apply-{{ toJson $input | sha256sum | trunc 8 }}
{{- end }}

{{- define "codis.releaseSelector" -}}
app.kubernetes.io/name: codis-ha
app.kubernetes.io/instance: {{ include "codis.name" . | quote }}
{{- end }}

{{/* Selects one set of pods. Takes root and name. */}}
{{- define "codis.selector" -}}
{{ include "codis.releaseSelector" .root }}
app.kubernetes.io/component: {{ .name }}
{{- end }}

{{/* The labels of an object of the whole release. */}}
{{- define "codis.labels" -}}
{{ include "codis.texts" (list .Values.commonLabels (include "codis.releaseSelector" . | fromYaml)) }}
{{- end }}

{{/* The labels of an object of one component. Takes root, name, and optionally more labels. */}}
{{- define "codis.componentLabels" -}}
{{ include "codis.texts" (list .root.Values.commonLabels .more (include "codis.selector" . | fromYaml)) }}
{{- end }}

{{/* The service account of backups and restores, unless they have no special one. */}}
{{- define "codis.backupAccount" -}}
{{- $account := (.Values.backup).serviceAccount | default dict }}
{{- $account.name | default (and $account.create (print (include "codis.name" .) "-backup")) | default "" }}
{{- end }}
