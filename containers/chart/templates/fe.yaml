{{- define "codis.fe" -}}
command:
  - codis-fe
  - --listen=0.0.0.0:18090
  - --etcd={{ include "codis.coordinator" . }}
ports: [{name: http, containerPort: 18090}]
{{ include "codis.probes" (list . 0) }}
{{- end }}

{{- $set := dict "root" . "name" "fe" "values" .Values.fe "main" (include "codis.fe" .) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "codis.name" . }}-fe
  labels: {{- include "codis.componentLabels" $set | nindent 4 }}
spec:
  replicas: {{ .Values.fe.replicas }}
  selector:
    matchLabels: {{- include "codis.selector" $set | nindent 6 }}
  template: {{- include "codis.pod" $set | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "codis.name" . }}-fe
  labels: {{- include "codis.labels" . | nindent 4 }}
  {{- with .Values.fe.serviceAnnotations }}
  annotations: {{- include "codis.texts" (list .) | nindent 4 }}
  {{- end }}
spec:
  selector: {{- include "codis.selector" $set | nindent 4 }}
  ports: [{name: http, port: 18090, targetPort: http}]
