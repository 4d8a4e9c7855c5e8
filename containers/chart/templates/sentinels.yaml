{{- define "codis.sentinel" -}}
command: [codis-sentinel, /run/codis/sentinel.conf, --state-dir, /data/sentinel]
ports: [{name: sentinel, containerPort: 26379}, {name: http, containerPort: 9355}]
{{ include "codis.probes" (list . .Values.minReadySeconds) }}
{{- end }}

{{- include "codis.statefulSet" (dict
  "root" .
  "name" "sentinel"
  "values" .Values.sentinel
  "file" "sentinel.conf"
  "main" (include "codis.sentinel" .)) }}
