{{- define "codis.apply" -}}
command:
  - codis-admin
  - apply
  - /etc/codis-settings/product.toml
  - --wait
  - {{ quote .Values.apply.wait }}
{{- end }}

{{- $pod := include "codis.pod" (dict
  "root" .
  "name" "apply"
  "values" .Values.apply
  "main" (include "codis.apply" .)
  "env" (dict
    "CODIS_DASHBOARD" (include "codis.dashboards" .)
    "CODIS_PRODUCT_AUTH_FILE" "/etc/codis-passwords/product")) | fromYaml }}
{{- $_ := set $pod.spec "restartPolicy" "OnFailure" }}
{{- $input := print (toJson $pod) (include "codis.product.toml" .) -}}
# Not a hook: `helm install --wait` runs those when the proxies are ready, which needs this job.
# A job cannot be changed, so its name follows its input.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-apply-{{ sha256sum $input | trunc 8 }}
  labels: {{- include "codis.labels" . | nindent 4 }}
spec:
  backoffLimit: 20
  template: {{- toYaml $pod | nindent 4 }}
