{{- /*
Helm's --wait ignores jobs, and stateful sets that do not update themselves. It does wait for this
pod, which becomes ready when the job is complete. Operators run restores in it.
*/}}
{{- define "codis.toolbox" -}}
trap 'exit 0' TERM
{
  until "$@"; do sleep 5; done
  touch /run/codis/rolled-out
} &
sleep infinity &
wait
{{- end }}

{{- $name := print (include "codis.name" .) "-toolbox" }}
{{- $set := dict
  "root" .
  "name" "toolbox"
  "values" (.Values.toolbox | default .Values.apply)
  "account" (include "codis.backupAccount" . | default $name)
  "restart" "Always"
  "options" (list "--observe" "--wait=1h")
  "script" (include "codis.toolbox" .) }}
{{- $pod := include "codis.rollOutPod" $set | fromYaml }}
{{- $main := first $pod.spec.containers }}
{{- $test := dict "command" (list "test" "-e" "/run/codis/rolled-out") }}
{{- $_ := set $main "startupProbe" (dict "exec" $test "periodSeconds" 2 "failureThreshold" 999999) }}
{{- with (.Values.backup).existingSecret }}
{{- $_ := set $main "envFrom" (list (dict "secretRef" (dict "name" .))) }}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "codis.componentLabels" $set | nindent 4 }}
spec:
  replicas: 1
  # The ready pod of an earlier revision must not count.
  strategy: {type: Recreate}
  # No limit: a migration can take hours.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels: {{- include "codis.selector" $set | nindent 6 }}
  template: {{- toYaml $pod | nindent 4 }}
