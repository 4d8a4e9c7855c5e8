{{- /*
A pod that runs `codis-admin roll-out`. Takes root, name, values, account, the restart policy, more
options of the command, and optionally a script that receives the command as its arguments.
*/}}
{{- define "codis.rollOutPod" -}}
{{- $root := .root }}
{{- $command := concat (.script | empty | ternary list (list "bash" "-c" .script "bash")) (list
  "codis-admin" "roll-out" "/run/codis/product.toml"
  (print "--release=" (include "codis.name" $root))
  (print "--job=" (include "codis.job" $root))
  (print "--domain=" (include "codis.domain" $root))
  (print "--proxies=" (include "codis.proxies" $root))) (compact .options) }}
{{- $jobName := dict "fieldPath" "metadata.labels['batch.kubernetes.io/job-name']" }}
{{- $pod := include "codis.pod" (dict
  "root" $root
  "name" .name
  "values" .values
  "account" .account
  "file" "product.toml"
  "main" (print "command: " (toJson $command))
  "env" (dict
    "CHART_JOB" (dict "fieldRef" $jobName)
    "CHART_ORIGIN" (include "codis.origin" $root)
    "CHART_WARNINGS" (include "codis.warnings" $root | trim)
    "CODIS_DASHBOARD" (include "codis.dashboards" $root)
    "CODIS_PRODUCT_AUTH_FILE" "/etc/codis-passwords/product"
    "TMPDIR" "/data")) | fromYaml }}
{{- $_ := set $pod.spec "restartPolicy" .restart }}
{{- $_ := set $pod.spec "automountServiceAccountToken" true }}
{{- toYaml $pod }}
{{- end }}

{{- /* Argo CD runs the hook before its first sync creates the secrets. No cluster runs then. */}}
{{- define "codis.withoutSecrets" -}}
if [ ! -e "$CODIS_ADMIN_AUTH_FILE" ] || [ ! -e "${CODIS_TLS_KEY_FILE:-/}" ]; then
  echo "a secret does not exist yet, so this hook cannot log in" >&2
  unset CODIS_ADMIN_AUTH_FILE CODIS_PRODUCT_AUTH_FILE "${!CODIS_TLS_@}"
fi
exec "$@"
{{- end }}

{{- define "codis.hookPod" -}}
{{- $pod := include "codis.rollOutPod" (dict
  "root" .root
  "name" "apply"
  "values" .root.Values.apply
  "account" (print (include "codis.name" .root) "-prepare")
  "restart" "Never"
  "options" .options
  "script" (include "codis.withoutSecrets" .root)) | fromYaml }}
{{- range $pod.spec.volumes }}
{{- with .secret }}
{{- $_ := set . "optional" true }}
{{- end }}
{{- end }}
{{- toYaml $pod }}
{{- end }}

{{- $name := include "codis.name" . }}
{{- $hash := include "codis.job" . | splitList "-" | last }}
{{- $labels := include "codis.componentLabels" (dict "root" . "name" "apply") }}
{{- $pod := dict "root" . "name" "apply" "values" .Values.apply "account" (print $name "-apply") }}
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
  {{- $_ := set (set $pod "options" $options) "restart" "OnFailure" }}
  template: {{- include "codis.rollOutPod" $pod | nindent 4 }}
---
# Never scheduled. `kubectl create job --from` starts the job again, without the right to shrink.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-apply
  labels: {{- $labels | nindent 4 }}
  annotations:
    argocd.argoproj.io/ignore-healthcheck: "true"
spec:
  schedule: "@yearly"
  suspend: true
  jobTemplate:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        codis-ha/job: {{ include "codis.job" . }}
    spec:
      backoffLimit: 0
      {{- $_ := set (set $pod "options" (without $options "--allow-shrink")) "restart" "Never" }}
      template: {{- include "codis.rollOutPod" $pod | nindent 8 }}
---
# Refuses a cluster that is too old. With fewer replicas the controller stops pods at once, so they
# also leave the product first.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-prepare-{{ $hash }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    {{- include "codis.hook" . | nindent 4 }}
    helm.sh/hook-weight: "1"
spec:
  backoffLimit: 0
  {{- $_ := set $pod "options" (list "--prepare" "--wait=4m") }}
  template: {{- include "codis.hookPod" $pod | nindent 4 }}
{{- /* `helm template` knows no kinds. Its output may be applied as a whole, hooks included. */}}
{{- if and .Values.allowShrink (.Capabilities.APIVersions.Has "batch/v1/Job") }}
---
# A rollback to this revision starts its job again, which must not shrink then.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-keep-{{ $hash }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "2"
spec:
  backoffLimit: 0
  {{- $_ := set $pod "options" (list "--keep-groups" "--wait=30s") }}
  template: {{- include "codis.hookPod" $pod | nindent 4 }}
{{- end }}
