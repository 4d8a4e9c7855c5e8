{{- /* What the jobs and the toolbox may do. Each verb that changes something names its objects. */}}

{{- /* Helm 3 cannot roll back after a failed hook, so an upgrade has none if it needs none. */}}
{{- define "codis.hook" -}}
{{- $isNeeded := include "codis.hasUnknownVersion" . | empty | not }}
{{- $counts := dict
  "sentinel" .Values.sentinel.replicas
  "server-1" .Values.server.replicas
  "proxy" (include "codis.proxies" .) }}
{{- range $name, $count := $counts }}
{{- /* `helm template` sees no set. */}}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace (print (include "codis.name" $) "-" $name) }}
{{- if or (not $set) (gt (int $set.spec.replicas) (int $count)) }}
{{- $isNeeded = true }}
{{- end }}
{{- end -}}
helm.sh/hook: {{ if $isNeeded }}pre-upgrade,{{ end }}pre-rollback
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- /* The rules take the lists of names that are computed below. An empty list would mean all. */}}
{{- define "codis.toolboxRules" -}}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
- {apiGroups: [batch], resources: [jobs], verbs: [list]}
{{- end }}

{{- define "codis.applyRules" -}}
{{ include "codis.toolboxRules" . }}
- {apiGroups: [""], resources: [pods], verbs: [delete], resourceNames: {{ toJson .pods }}}
- {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson .pods }}}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list]}
{{- /* On OpenShift, setting the owners of an object needs the right to delete it. */}}
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [patch, delete]
  resourceNames: {{ concat .groups .surplus | toJson }}
{{- if .surplus }}
- {apiGroups: [apps], resources: [statefulsets], verbs: [delete], resourceNames: {{ toJson .surplus }}}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [delete], resourceNames: {{ toJson .claims }}}
{{- end }}
{{- end }}

{{- define "codis.jobRules" -}}
- {apiGroups: [batch], resources: [jobs], verbs: [delete], resourceNames: {{ toJson .jobs }}}
{{- end }}

{{- define "codis.prepareRules" -}}
{{ include "codis.toolboxRules" . }}
{{ include "codis.jobRules" . }}
{{- if .surplus }}
- {apiGroups: [apps], resources: [statefulsets], verbs: [patch], resourceNames: {{ toJson .surplus }}}
{{- end }}
{{- end }}

{{- /* Takes root, metadata, rules and the names of the accounts. */}}
{{- define "codis.role" -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml .metadata | nindent 2 }}
rules: {{- .rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml .metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .metadata.name }}}
subjects:
  {{- range .accounts }}
  - {kind: ServiceAccount, name: {{ quote . }}, namespace: {{ quote $.root.Release.Namespace }}}
  {{- end }}
{{- end }}

{{- $name := include "codis.name" . }}
{{- /* An autoscaler may add proxies. */}}
{{- $counts := dict
  (print $name "-etcd") 3
  (print $name "-sentinel") .Values.sentinel.replicas
  (print $name "-dashboard") .Values.dashboard.replicas
  (print $name "-proxy") (max (include "codis.proxies" .) 100) }}
{{- $groups := list }}
{{- range until (int .Values.groups) }}
{{- $groups = append $groups (printf "%s-server-%d" $name (add1 .)) }}
{{- $_ := set $counts (last $groups) $.Values.server.replicas }}
{{- end }}
{{- $pods := list }}
{{- range $set, $count := $counts }}
{{- range until (int $count) }}
{{- $pods = append $pods (printf "%s-%d" $set .) }}
{{- end }}
{{- end }}

{{- /* A rollback and `helm template` cannot see which groups exist, so this names the next 64. */}}
{{- $surplus := list }}
{{- $claims := list }}
{{- if .Values.allowShrink }}
{{- $present := dict }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $_ := set $present .metadata.name .spec.replicas }}
{{- end }}
{{- range $index, $id := untilStep (add1 .Values.groups | int) 1025 1 }}
{{- $set := printf "%s-server-%d" $name $id }}
{{- if or (lt $index 64) (hasKey $present $set) }}
{{- $surplus = append $surplus $set }}
{{- range max 8 $.Values.server.replicas (get $present $set) | int | until }}
{{- $claims = append $claims (printf "data-%s-%d" $set .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A failed upgrade leaves the job of the revision before it. */}}
{{- $job := include "codis.job" . }}
{{- $jobs := list $job }}
{{- $selector := include "codis.selector" (dict "root" . "name" "apply") | fromYaml }}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items }}
{{- $its := .spec.template.metadata.labels | default dict }}
{{- if deepEqual $its (merge dict $selector $its) }}
{{- $jobs = append $jobs .metadata.name }}
{{- end }}
{{- end }}

{{- $names := dict "jobs" $jobs "groups" $groups "pods" $pods "surplus" $surplus "claims" $claims }}
{{- $labels := include "codis.labels" . | fromYaml }}
{{- range $user := list "apply" "prepare" "toolbox" }}
{{- $metadata := dict "name" (print $name "-" $user) "labels" $labels }}
{{- if eq $user "prepare" }}
{{- $_ := set $metadata "annotations" (include "codis.hook" $ | fromYaml) }}
{{- end }}
{{- $account := and (eq $user "toolbox") (include "codis.backupAccount" $) }}
{{- if not $account }}
{{- $account = $metadata.name }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $metadata | nindent 2 }}
{{- end }}
{{- $rules := include (printf "codis.%sRules" $user) $names }}
---
{{ include "codis.role" (dict "root" $ "metadata" $metadata "rules" $rules "accounts" (list $account)) }}
{{- end }}

{{- /*
Lets the next revision delete the job of this one. A tool that prunes nothing leaves the job, and so
must leave this role. Helm deletes the job itself after its hooks.
*/}}
---
{{ include "codis.role" (dict
  "root" .
  "metadata" (dict "name" (include "codis.isLive" . | empty | ternary $job (print $name "-job")) "labels" $labels)
  "rules" (include "codis.jobRules" $names)
  "accounts" (list (print $name "-apply") (print $name "-prepare"))) }}

{{- if .Values.readNodes }}
{{- $role := printf "codis-ha:%s:%s" .Release.Namespace (include "codis.name" .) | quote }}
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
subjects: [{kind: ServiceAccount, name: {{ include "codis.name" . }}-apply, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
