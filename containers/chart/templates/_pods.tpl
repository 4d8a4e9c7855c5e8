{{/*
The templates of this file take a dictionary:
  root     the chart's context
  name     the name of the set, without that of the release
  values   its part of the values: replicas, resources, and optionally storage
  file     optionally its settings file, which appears with passwords in /run/codis
  main     the command, ports and probes of its container, as YAML
  env      optionally more variables
  grace    optionally the seconds that a stop may take
  keep     true if only the job may delete the set
*/}}

{{/* Takes the name of a value that should be text, and the value. YAML reads 1.10 as 1.1. */}}
{{- define "codis.text" -}}
{{- $text := kindIs "float64" (last .) | ternary (toJson (last .)) (toString (last .)) }}
{{- if and (kindIs "float64" (last .)) (not (regexMatch "^[0-9]{1,15}$" $text)) }}
{{- fail (printf "%s is read as the number %s: put it in quotes" (first .) $text) }}
{{- end }}
{{- $text }}
{{- end }}

{{- define "codis.container" -}}
{{- $image := .root.Values.image }}
{{- $tag := include "codis.text" (list "image.tag" ($image.tag | default .root.Chart.AppVersion)) -}}
image: {{ printf "%s:%s" $image.repository $tag | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
resources: {{ toJson .values.resources }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: run, mountPath: /run/codis}
  {{- if .file }}
  - {name: settings, mountPath: /etc/codis-settings, readOnly: true}
  {{- end }}
  - {name: passwords, mountPath: /etc/codis-passwords, readOnly: true}
  {{- if .root.Values.tls.existingSecret }}
  - {name: tls, mountPath: /etc/codis-tls, readOnly: true}
  {{- end }}
{{- end }}

{{- define "codis.env" -}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: CODIS_ADMIN_AUTH_FILE, value: /etc/codis-passwords/admin}
{{- range $name, $value := .env }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- if .root.Values.tls.existingSecret }}
- {name: CODIS_TLS_REDIS, value: "on"}
- {name: CODIS_TLS_HTTP, value: "on"}
- {name: CODIS_TLS_CERT_FILE, value: /etc/codis-tls/tls.crt}
- {name: CODIS_TLS_KEY_FILE, value: /etc/codis-tls/tls.key}
- {name: CODIS_TLS_CA_FILE, value: /etc/codis-tls/ca.crt}
- {name: CODIS_TLS_VERIFY_NAME, value: "false"}
{{- end }}
{{- end }}

{{/* The probes of a daemon with an HTTP port. Takes the root, and the delay of readiness. */}}
{{- define "codis.probes" -}}
{{- $scheme := (first .).Values.tls.existingSecret | empty | ternary "HTTP" "HTTPS" -}}
readinessProbe:
  httpGet: {path: /ready, port: http, scheme: {{ $scheme }}}
  initialDelaySeconds: {{ last . }}
  periodSeconds: 2
  timeoutSeconds: 2
livenessProbe:
  httpGet: {path: /live, port: http, scheme: {{ $scheme }}}
  timeoutSeconds: 5
  failureThreshold: 6
{{- end }}

{{- define "codis.antiAffinity" -}}
{{- $selector := dict "matchLabels" (include "codis.selector" . | fromYaml) | toJson -}}
preferredDuringSchedulingIgnoredDuringExecution:
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - weight: 100
    podAffinityTerm: {topologyKey: {{ . }}, labelSelector: {{ $selector }}}
  {{- end }}
{{- if and .values.storage (eq .root.Values.antiAffinity "required") }}
requiredDuringSchedulingIgnoredDuringExecution:
  - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}
{{- end }}
{{- end }}

{{- define "codis.pod" -}}
{{- $all := .root.Values }}
{{- $annotations := dict }}
{{- range $name, $value := $all.podAnnotations }}
{{- $_ := set $annotations $name (include "codis.text" (list $name $value)) }}
{{- end }}
{{- if .file }}
{{- /* In a config map, the settings of a broken revision would reach old pods that restart. */}}
{{- $_ := set $annotations "codis-ha/settings" (include (printf "codis.%s" .file) .root) }}
{{- end -}}
metadata:
  labels: {{- include "codis.selector" . | nindent 4 }}
  annotations: {{ toJson $annotations }}
spec:
  automountServiceAccountToken: false
  # The variables of a service named codis-something would look like settings.
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ .grace | default 30 }}
  imagePullSecrets: {{ toJson $all.image.pullSecrets }}
  nodeSelector: {{ toJson $all.nodeSelector }}
  tolerations: {{ toJson $all.tolerations }}
  affinity:
    podAntiAffinity: {{- include "codis.antiAffinity" . | nindent 6 }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  {{- if .file }}
  initContainers:
    - name: settings
      command:
        - codis-fill-passwords
        - /etc/codis-passwords
        - /etc/codis-settings/{{ .file }}
        - /run/codis/{{ .file }}
      env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
      {{- include "codis.container" . | nindent 6 }}
  {{- end }}
  containers:
    - name: main
      {{- .main | nindent 6 }}
      env: {{- include "codis.env" . | nindent 8 }}
      {{- include "codis.container" . | nindent 6 }}
  volumes:
    {{- if not .values.storage }}
    - {name: data, emptyDir: {}}
    {{- end }}
    - {name: run, emptyDir: {medium: Memory}}
    {{- with .file }}
    - name: settings
      downwardAPI:
        items: [{path: {{ . }}, fieldRef: {fieldPath: "metadata.annotations['codis-ha/settings']"}}]
    {{- end }}
    - name: passwords
      secret: {secretName: {{ include "codis.secret" .root }}, defaultMode: 288}
    {{- with $all.tls.existingSecret }}
    - name: tls
      secret: {secretName: {{ . }}, defaultMode: 288}
    {{- end }}
{{- end }}

{{/* Makes Helm, Argo CD and Flux leave an object that is no longer in the manifests. */}}
{{- define "codis.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end }}

{{- define "codis.statefulSet" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .root.Release.Name }}-{{ .name }}
  labels: {{- include "codis.selector" . | nindent 4 }}
  annotations:
    codis-ha/job: {{ include "codis.job" .root }}
    {{- if .keep }}
    {{- include "codis.keep" . | nindent 4 }}
    {{- end }}
spec:
  serviceName: {{ .root.Release.Name }}-pods
  replicas: {{ .values.replicas }}
  # A member that waits for the others must not block their creation.
  podManagementPolicy: Parallel
  # The job replaces the pods. The controller would ask no disruption budget.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {{- include "codis.selector" . | nindent 6 }}
  template: {{- include "codis.pod" . | nindent 4 }}
  {{- if .values.storage }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .root.Values.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .values.storage }}}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .root.Release.Name }}-{{ .name }}
  labels: {{- include "codis.selector" . | nindent 4 }}
  {{- if .keep }}
  annotations: {{- include "codis.keep" . | nindent 4 }}
  {{- end }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "codis.selector" . | nindent 6 }}
{{- end }}
