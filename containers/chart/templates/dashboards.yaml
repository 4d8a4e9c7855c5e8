{{- define "codis.dashboard" -}}
command:
  - codis-dashboard
  - --config=/run/codis/dashboard.toml
  - --host-admin=$(POD_NAME).{{ include "codis.domain" . }}:18080
ports: [{name: http, containerPort: 18080}]
{{ include "codis.probes" (list . .Values.minReadySeconds) }}
{{- end }}

{{- include "codis.statefulSet" (dict
  "root" .
  "name" "dashboard"
  "values" .Values.dashboard
  "file" "dashboard.toml"
  "main" (include "codis.dashboard" .)
  "env" (dict "CODIS_DASHBOARD" (include "codis.dashboards" .))) }}
