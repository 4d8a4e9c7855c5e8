{{- /* Takes root, more options of the command, its account, and its restart policy. */}}
{{- define "codis.jobPod" -}}
{{- $root := .root }}
{{- $command := concat (list
  "codis-admin" "roll-out" "/run/codis/product.toml"
  (print "--release=" $root.Release.Name)
  (print "--job=" (include "codis.job" $root))
  (print "--domain=" (include "codis.domain" $root))
  (print "--proxies=" $root.Values.proxy.replicas)) (compact .options) }}
{{- $pod := include "codis.pod" (dict
  "root" $root
  "name" "apply"
  "values" $root.Values.apply
  "file" "product.toml"
  "main" (print "command: " (toJson $command))
  "env" (dict
    "CODIS_DASHBOARD" (include "codis.dashboards" $root)
    "CODIS_PRODUCT_AUTH_FILE" "/etc/codis-passwords/product")) | fromYaml }}
{{- $_ := set $pod.spec "restartPolicy" .restart }}
{{- $_ := set $pod.spec "serviceAccountName" (print $root.Release.Name "-" .account) }}
{{- $_ := set $pod.spec "automountServiceAccountToken" true }}
{{- toYaml $pod }}
{{- end }}

{{- $labels := include "codis.selector" (dict "root" . "name" "apply") }}
{{- $options := list
  (print "--wait=" .Values.apply.wait)
  (and .Values.allowShrink "--allow-shrink")
  (and .Values.readNodes "--read-nodes") -}}
# Not a hook: those that follow a change wait for ready pods, which need this job.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "codis.job" . }}
  labels: {{- $labels | nindent 4 }}
spec:
  backoffLimit: 20
  {{- $pod := dict "root" . "options" $options "account" "apply" "restart" "OnFailure" }}
  template: {{- include "codis.jobPod" $pod | nindent 4 }}
---
# With fewer replicas the controller stops pods at once. So they leave the product first.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "codis.job" . | replace "-apply-" "-prepare-" }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    {{- include "codis.hook" . | nindent 4 }}
    helm.sh/hook-weight: "1"
spec:
  backoffLimit: 0
  {{- $options = list "--prepare" "--wait=4m" }}
  {{- $pod = dict "root" . "options" $options "account" "prepare" "restart" "Never" }}
  template: {{- include "codis.jobPod" $pod | nindent 4 }}
{{- /* `helm template` knows no kinds. Its output may be applied as a whole, hooks included. */}}
{{- if and .Values.allowShrink (.Capabilities.APIVersions.Has "batch/v1/Job") }}
---
# A rollback to this revision starts its job again, which must not shrink then.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "codis.job" . | replace "-apply-" "-keep-" }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "2"
spec:
  backoffLimit: 0
  {{- $_ := set $pod "options" (list "--keep-groups" "--wait=30s") }}
  template: {{- include "codis.jobPod" $pod | nindent 4 }}
{{- end }}
