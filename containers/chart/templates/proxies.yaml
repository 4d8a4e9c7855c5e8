{{- define "codis.proxy" -}}
command:
  - codis-proxy
  - --config=/run/codis/proxy.toml
  - --dashboard={{ include "codis.dashboards" . }}
  - --host-admin=$(POD_NAME).{{ include "codis.domain" . }}:11080
  - --host-proxy=$(POD_NAME).{{ include "codis.domain" . }}:{{ include "codis.clientPort" . }}
ports:
  - {name: redis, containerPort: {{ include "codis.clientPort" . }}}
  - {name: http, containerPort: 11080}
{{- if .Values.proxy.sentinelMasters }}
  - {name: sentinel, containerPort: 19379}
{{- end }}
{{ include "codis.probes" (list . 0) }}
{{- end }}

{{- /* A stateful set, because a proxy that returns under its name replaces its own record. */}}
{{- include "codis.statefulSet" (dict
  "root" .
  "name" "proxy"
  "values" (merge (dict "replicas" (include "codis.proxies" .)) .Values.proxy)
  "acl" (.Values.acl).existingSecret
  "file" "proxy.toml"
  "main" (include "codis.proxy" .)
  "grace" .Values.proxy.terminationGracePeriodSeconds) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "codis.name" . }}-proxy
  labels: {{- include "codis.labels" . | nindent 4 }}
  {{- with .Values.proxy.serviceAnnotations }}
  annotations: {{- include "codis.texts" (list .) | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.proxy.serviceType }}
  selector: {{- include "codis.selector" (dict "root" . "name" "proxy") | nindent 4 }}
  ports: [{name: redis, port: {{ include "codis.clientPort" . }}, targetPort: redis}]
