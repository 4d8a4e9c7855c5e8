{{- /* Takes the root, the name of the pods, and the arguments of their containers in order. */}}
{{- define "codis.backupPod" -}}
{{- $values := .root.Values.backup }}
{{- $pod := include "codis.pod" (dict
  "root" .root
  "name" .name
  "values" $values
  "account" (include "codis.backupAccount" .root)
  "main" "command: [codis-admin, backup]"
  "env" (dict
    "CODIS_DASHBOARD" (include "codis.dashboards" .root)
    "CODIS_PRODUCT_AUTH_FILE" "/etc/codis-passwords/product"
    "TMPDIR" "/data")) | fromYaml }}
{{- $main := first $pod.spec.containers }}
{{- with $values.existingSecret }}
{{- $_ := set $main "envFrom" (list (dict "secretRef" (dict "name" .))) }}
{{- end }}
{{- if .first }}
{{- $_ := set $pod.spec "initContainers" (list (merge (dict "name" "create" "args" .first) $main)) }}
{{- $_ := set $pod.spec "restartPolicy" "OnFailure" }}
{{- end }}
{{- $_ := set $main "args" .args }}
{{- toYaml $pod }}
{{- end }}

{{- with .Values.backup }}
{{- if .target }}
{{- if not .schedule }}
{{- fail "backup.schedule is missing: replace --reuse-values by --reset-then-reuse-values" }}
{{- end }}
{{- $writing := .adopt | ternary (list .target "--adopt") (list .target) -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "codis.name" $ }}-backup
  labels: {{- include "codis.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote .schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{- include "codis.labels" $ | nindent 8 }}
    spec:
      backoffLimit: 2
      {{- $prune := list "prune" .target (print "--keep=" .keep) "--confirm" }}
      {{- $job := dict "root" $ "name" "backup" "first" (prepend $writing "create") "args" $prune }}
      template: {{- include "codis.backupPod" $job | nindent 8 }}
{{- if .follow }}
{{- $follower := dict "root" $ "name" "follower" "args" (prepend $writing "follow") }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "codis.name" $ }}-follower
  labels: {{- include "codis.componentLabels" $follower | nindent 4 }}
spec:
  replicas: 1
  # A target has one follower.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "codis.selector" $follower | nindent 6 }}
  template: {{- include "codis.backupPod" $follower | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
{{- if ((.Values.backup).serviceAccount).create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "codis.backupAccount" . | quote }}
  labels: {{- include "codis.labels" . | nindent 4 }}
  annotations: {{- include "codis.texts" (list .Values.backup.serviceAccount.annotations) | nindent 4 }}
{{- end }}
