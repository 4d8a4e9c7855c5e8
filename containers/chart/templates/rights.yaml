{{- /* What the jobs of apply.yaml may do. */}}

{{- /* Helm 3 cannot roll back after a failed hook, so an upgrade has none if it needs none. */}}
{{- define "codis.hook" -}}
{{- $isNeeded := false }}
{{- range $name, $values := dict "sentinel" .Values.sentinel "server-1" .Values.server "proxy" .Values.proxy }}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace (print $.Release.Name "-" $name) }}
{{- $isRolling := ne (dig "spec" "updateStrategy" "type" "" $set) "OnDelete" }}
{{- if or $isRolling (gt (int $set.spec.replicas) (int $values.replicas)) }}
{{- $isNeeded = true }}
{{- end }}
{{- end -}}
helm.sh/hook: {{ if $isNeeded }}pre-upgrade,{{ end }}pre-rollback
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- define "codis.applyRules" -}}
- {apiGroups: [""], resources: [pods], verbs: [list, delete]}
- {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
- {apiGroups: [batch], resources: [jobs], verbs: [list, delete]}
{{- if .Values.allowShrink }}
- {apiGroups: [apps], resources: [statefulsets], verbs: [delete]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, delete]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, delete]}
{{- end }}
{{- end }}

{{- define "codis.prepareRules" -}}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [list, patch]}
- {apiGroups: [batch], resources: [jobs], verbs: [list, delete]}
{{- end }}

{{- range $job := list "apply" "prepare" }}
{{- $name := print $.Release.Name "-" $job }}
{{- $metadata := dict "name" $name "labels" (include "codis.labels" $ | fromYaml) }}
{{- if eq $job "prepare" }}
{{- $_ := set $metadata "annotations" (include "codis.hook" $ | fromYaml) }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $metadata | nindent 2 }}
rules: {{- include (printf "codis.%sRules" $job) $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}}]
{{- end }}

{{- if .Values.readNodes }}
{{- $role := printf "codis-ha:%s:%s" .Release.Namespace .Release.Name | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels: {{- include "codis.labels" . | nindent 4 }}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels: {{- include "codis.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects: [{kind: ServiceAccount, name: {{ .Release.Name }}-apply, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
