{{- define "codis.server" -}}
command: [codis-server-start, /run/codis/server.conf, --state-dir, /data/server]
ports: [{name: redis, containerPort: 6379}]
# No liveness probe: a server that waits for the sentinels or loads its data does not answer, and
# must not be killed for that. The sentinels replace a master that hangs.
readinessProbe:
  exec:
    command: [codis-server-start, --ready, /run/codis/server.conf, --state-dir, /data/server]
  initialDelaySeconds: {{ .Values.minReadySeconds }}
  periodSeconds: 2
  timeoutSeconds: 5
lifecycle:
  preStop:
    exec:
      command: [codis-server-start, --hand-over, /run/codis/server.conf, --state-dir, /data/server]
{{- end }}

{{- range $index := until (int .Values.groups) }}
---
{{ include "codis.statefulSet" (dict
  "root" $
  "name" (printf "server-%d" (add1 $index))
  "values" $.Values.server
  "file" "server.conf"
  "main" (include "codis.server" $)
  "grace" $.Values.server.terminationGracePeriodSeconds
  "keep" true
  "env" (dict
    "CODIS_SERVER_MEMORY" (dict "resourceFieldRef" (dict "resource" "requests.memory" "divisor" "1"))
    "CODIS_SENTINELS" (include "codis.sentinels" $)
    "CODIS_SENTINEL_AUTH_FILE" "/etc/codis-passwords/sentinel")) }}
{{- end }}
