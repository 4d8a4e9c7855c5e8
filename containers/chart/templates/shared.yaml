apiVersion: v1
kind: Service
metadata:
  name: {{ include "codis.name" . }}-pods
  labels: {{- include "codis.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Members must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "codis.releaseSelector" . | nindent 4 }}
{{- if not .Values.existingSecret }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (include "codis.secret" .)).data }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "codis.secret" . }}
  labels: {{- include "codis.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release too, and their files have these passwords.
    helm.sh/resource-policy: keep
data:
  {{- range list "product" "sentinel" "admin" "session" }}
  {{ . }}: {{ get ($kept | default dict) . | default (randAlphaNum 32 | b64enc) }}
  {{- end }}
{{- end }}
