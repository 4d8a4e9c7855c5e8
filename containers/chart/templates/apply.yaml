{{- /* Takes the root, and more options of the command. */}}
{{- define "codis.jobPod" -}}
{{- $root := .root }}
{{- $command := concat (list
  "codis-admin" "roll-out" "/run/codis/product.toml"
  (print "--release=" $root.Release.Name)
  (print "--revision=" $root.Release.Revision)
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
{{- $_ := set $pod.spec "serviceAccountName" (print $root.Release.Name "-apply") }}
{{- $_ := set $pod.spec "automountServiceAccountToken" true }}
{{- toYaml $pod }}
{{- end }}

{{- $labels := include "codis.selector" (dict "root" . "name" "apply") }}
{{- $options := list
  (print "--wait=" .Values.apply.wait)
  (and .Values.allowShrink "--allow-shrink")
  (and .Values.readNodes "--read-nodes") -}}
# Not a hook: those run only when the pods are ready, which needs this job.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "codis.job" . }}
  labels: {{- $labels | nindent 4 }}
spec:
  backoffLimit: 20
  {{- $pod := dict "root" . "options" $options "restart" "OnFailure" }}
  template: {{- include "codis.jobPod" $pod | nindent 4 }}

{{- $hooks := "pre-rollback" }}
{{- range $name, $values := dict "sentinel" .Values.sentinel "server-1" .Values.server "proxy" .Values.proxy }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (print $.Release.Name "-" $name) }}
{{- if and (eq .spec.updateStrategy.type "OnDelete") (gt (int .spec.replicas) (int $values.replicas)) }}
{{- $hooks = "pre-rollback,pre-upgrade" }}
{{- end }}
{{- end }}
{{- end }}
---
# With fewer replicas the controller stops pods at once. So they leave the product first.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "codis.job" . | replace "-apply-" "-prepare-" }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  {{- $pod = dict "root" . "options" (list "--prepare" "--wait=2m") "restart" "Never" }}
  template: {{- include "codis.jobPod" $pod | nindent 4 }}
