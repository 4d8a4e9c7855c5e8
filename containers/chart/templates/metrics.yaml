{{- /* For the Prometheus Operator. The leading dashboard exports the metrics of the servers. */}}
{{- $name := include "codis.name" . }}
{{- $monitor := (.Values.metrics).serviceMonitor | default dict }}
{{- $rule := (.Values.metrics).prometheusRule | default dict }}
{{- $set := dict "root" . "name" "metrics" }}
{{- if $monitor.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "codis.componentLabels" $set | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "codis.releaseSelector" . | nindent 4 }}
  ports: [{name: http, port: 80, targetPort: http}]
---
# A ServiceMonitor takes even the name of the user from a secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "codis.componentLabels" $set | nindent 4 }}
data: {user: {{ b64enc "codis" }}}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "codis.componentLabels" (set $set "more" $monitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "codis.selector" $set | nindent 6 }}
  endpoints:
    - port: http
      interval: {{ $monitor.interval | default "15s" | quote }}
      basicAuth:
        username: {name: {{ $name }}-metrics, key: user}
        password: {name: {{ include "codis.secret" . | quote }}, key: admin}
      {{- with .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        serverName: metrics.{{ include "codis.domain" $ }}
      {{- end }}
      {{- /* The alert rules need the labels job, node and product. */}}
      {{- $component := "__meta_kubernetes_pod_label_app_kubernetes_io_component" }}
      relabelings:
        - {action: keep, sourceLabels: [{{ $component }}], regex: proxy|sentinel|dashboard|fe}
        - {action: replace, targetLabel: job, sourceLabels: [{{ $component }}], replacement: codis-$1}
        - {action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_name]}
        - {action: replace, targetLabel: product, replacement: {{ .Release.Namespace }}/{{ $name }}}
{{- end }}
{{- if kindIs "bool" $rule.enabled | ternary $rule.enabled $monitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- $_ := set $set "more" ($rule.labels | default $monitor.labels) }}
  labels: {{- include "codis.componentLabels" $set | nindent 4 }}
spec: {{- .Files.Get "files/codis.rules.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- /* Each release has its own rule for its backup job. The metrics are those of kube-state-metrics. */}}
{{- if and (or $monitor.enabled $rule.enabled) (.Values.backup).target }}
{{- $job := printf `{namespace="%s", cronjob="%s-backup"}` .Release.Namespace $name }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}-backup
  {{- $_ := set $set "more" ($rule.labels | default $monitor.labels) }}
  labels: {{- include "codis.componentLabels" $set | nindent 4 }}
spec:
  groups:
    - name: codis-backup-job
      rules:
        - alert: CodisBackupJobLate
          expr: >-
            kube_cronjob_status_last_schedule_time{{ $job }}
            unless kube_cronjob_status_last_successful_time{{ $job }}
            >= kube_cronjob_status_last_schedule_time{{ $job }}
          for: 6h
          labels: {severity: warn, product: {{ .Release.Namespace }}/{{ $name }}}
          annotations:
            summary: The last scheduled backup of {{ $name }} has not succeeded within six hours.
            description: >-
              A restore may lack all writes since the previous backup. The log of the newest job of
              the CronJob {{ $name }}-backup has the cause.
{{- end }}
