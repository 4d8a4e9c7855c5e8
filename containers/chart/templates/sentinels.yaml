{{- define "codis.sentinel" -}}
command: [codis-sentinel, /run/codis/sentinel.conf, --state-dir, /data/sentinel]
ports: [{name: sentinel, containerPort: 26379}, {name: http, containerPort: 9355}]
{{ include "codis.probes" (list . .Values.minReadySeconds) }}
# A drain also stops the node's servers, whose elections are faster with all sentinels.
lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
{{- end }}

{{- include "codis.statefulSet" (dict
  "root" .
  "name" "sentinel"
  "values" .Values.sentinel
  "file" "sentinel.conf"
  "main" (include "codis.sentinel" .)) }}
