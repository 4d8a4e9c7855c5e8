{{/*
The templates of this file take a dictionary:
  root     the chart's context
  name     the name of the set, without that of the release
  values   its part of the values: replicas, resources, and optionally storage
  file     optionally its settings file, which appears with passwords in /run/codis
  main     the command, ports and probes of its container, as YAML
  env      optionally more variables; a map is the source of a value
  acl      optionally a secret that appears in /etc/codis-acl
  account  optionally its service account
  grace    optionally the seconds that a stop may take
  keep     true if only the job may delete the set
*/}}

{{- define "codis.container" -}}
{{- $image := .root.Values.image -}}
image: {{ printf "%s:%s" $image.repository (include "codis.tag" .root) | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
{{- $context := dict
  "allowPrivilegeEscalation" false
  "readOnlyRootFilesystem" true
  "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ include "codis.overridden" (list $context .root.Values.securityContext) }}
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
  {{- if .acl }}
  - {name: acl, mountPath: /etc/codis-acl, readOnly: true}
  {{- end }}
{{- end }}

{{- define "codis.env" -}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: CODIS_ADMIN_AUTH_FILE, value: /etc/codis-passwords/admin}
{{- range $name, $value := .env }}
{{- if kindIs "map" $value }}
- {name: {{ $name }}, valueFrom: {{ toJson $value }}}
{{- else }}
{{- /* Kubernetes would expand $(NAME). */}}
- {name: {{ $name }}, value: {{ replace "$" "$$" $value | toJson }}}
{{- end }}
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

{{- define "codis.podSecurityContext" -}}
{{- $context := dict
  "runAsNonRoot" true
  "fsGroupChangePolicy" "OnRootMismatch"
  "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if ne (toString .userId) "auto" }}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- $_ := set $context . ($.userId | default 10001 | int64) }}
{{- end }}
{{- end }}
{{- include "codis.overridden" (list $context .podSecurityContext) }}
{{- end }}

{{- define "codis.pod" -}}
{{- $all := .root.Values }}
{{- $annotations := include "codis.texts" (list $all.podAnnotations) | fromYaml }}
{{- if .file }}
{{- $_ := set $annotations "kubectl.kubernetes.io/default-container" "main" }}
{{- /* In a config map, the settings of a broken revision would reach old pods that restart. */}}
{{- $_ := set $annotations "codis-ha/settings" (include (printf "codis.%s" .file) .root) }}
{{- end -}}
metadata:
  {{- $labels := dict "root" .root "name" .name "more" $all.podLabels }}
  labels: {{- include "codis.componentLabels" $labels | nindent 4 }}
  annotations: {{ toJson $annotations }}
spec:
  {{- with .account }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- with .values.priorityClassName | default $all.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  automountServiceAccountToken: false
  # The variables of a service named codis-something would look like settings.
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ .grace | default 30 }}
  {{- $secrets := list }}
  {{- range $all.image.pullSecrets }}
  {{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" (toString .))) }}
  {{- end }}
  imagePullSecrets: {{ toJson $secrets }}
  nodeSelector: {{ include "codis.texts" (list $all.nodeSelector) | fromYaml | toJson }}
  tolerations: {{ toJson $all.tolerations }}
  affinity:
    podAntiAffinity: {{- include "codis.antiAffinity" . | nindent 6 }}
  securityContext: {{ include "codis.podSecurityContext" $all }}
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
    {{- with .acl }}
    - name: acl
      secret: {secretName: {{ quote . }}, defaultMode: 288, items: [{key: users.acl, path: users.acl}]}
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
  name: {{ include "codis.name" .root }}-{{ .name }}
  labels: {{- include "codis.componentLabels" . | nindent 4 }}
  annotations:
    codis-ha/job: {{ include "codis.job" .root }}
    codis-ha/origin: {{ include "codis.origin" .root | quote }}
    {{- if .keep }}
    {{- include "codis.keep" . | nindent 4 }}
    {{- end }}
spec:
  serviceName: {{ include "codis.name" .root }}-pods
  replicas: {{ .values.replicas }}
  # A member that waits for the others must not block their creation.
  podManagementPolicy: Parallel
  # The job replaces the pods. The controller would ask no disruption budget.
  updateStrategy: {type: OnDelete}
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
  name: {{ include "codis.name" .root }}-{{ .name }}
  labels: {{- include "codis.componentLabels" . | nindent 4 }}
  {{- if .keep }}
  # The job adds owners, so that the budget still ends with the release.
  annotations: {{- include "codis.keep" . | nindent 4 }}
  {{- end }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "codis.selector" . | nindent 6 }}
{{- end }}
