{{/* The values that the templates read. A key without a map takes any value. */}}
{{- define "codis.knownValues" -}}
{
  global, enabled, nameOverride, fullnameOverride, groups, allowShrink, existingSecret,
  clusterDomain, minReadySeconds, antiAffinity, readNodes, storageClass, nodeSelector, tolerations,
  priorityClassName, commonLabels, podLabels, podAnnotations, userId, podSecurityContext,
  securityContext,
  image: {repository, tag, pullPolicy, pullSecrets},
  tls: {existingSecret},
  acl: {existingSecret},
  metrics: {
    serviceMonitor: {enabled, labels, interval},
    prometheusRule: {enabled, labels},
  },
  {{- $pod := "priorityClassName, resources: {requests, limits, claims}" }}
  server: {replicas, storage, terminationGracePeriodSeconds, settings, {{ $pod }}},
  sentinel: {replicas, storage, {{ $pod }}},
  proxy: {
    replicas, serviceType, serviceAnnotations, terminationGracePeriodSeconds, settings, {{ $pod }},
    sentinelMasters,
  },
  dashboard: {replicas, settings, {{ $pod }}},
  fe: {replicas, serviceAnnotations, {{ $pod }}},
  etcd: {storage, {{ $pod }}},
  apply: {wait, {{ $pod }}},
  toolbox: { {{ $pod }} },
  backup: {
    target, existingSecret, schedule, keep, follow, adopt, {{ $pod }},
    serviceAccount: {create, name, annotations},
  },
}
{{- end }}

{{/* One line for each value that is not known. Takes values, known and their path. */}}
{{- define "codis.unknownBelow" -}}
{{- range $key, $value := .values }}
{{- $path := append $.path $key }}
{{- $known := get $.known $key }}
{{- if kindIs "invalid" $value }}
{{- else if and (hasKey $.known $key) (not $known) }}
{{- else if and (kindIs "map" $value) (or $known $value) }}
{{- include "codis.unknownBelow" (dict "values" $value "known" ($known | default dict) "path" $path) }}
{{- else }}
the value {{ join "." $path | quote }} is unknown, and has no effect
{{- if and $.path $.known }}: {{ join "." $.path }} has {{ keys $.known | sortAlpha | join ", " }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "codis.unknownValues" -}}
{{- $known := include "codis.knownValues" . | fromYaml }}
{{- include "codis.unknownBelow" (dict "values" .Values "known" $known "path" list) }}
{{- end }}

{{/* One line for each warning. Helm prints them, and so does the job. */}}
{{- define "codis.warnings" -}}
{{- include "codis.unknownValues" . }}
{{- with include "codis.exceedsRequest" . }}
{{ . }}, so a full node evicts the servers first: set server.resources.requests.memory to twice maxmemory
{{- end }}
{{- if regexMatch "^0*[a-z]*$" (include "codis.directive" (list . "maxmemory")) }}
server.settings has no maxmemory, so a server can outgrow its memory request: add that line
{{- end }}
{{- if and (.Values.backup).follow (not (.Values.backup).target) }}
backup.follow has no effect without backup.target
{{- end }}
{{- range list "podSecurityContext" "securityContext" }}
{{- if not (dig "enabled" true (get $.Values . | default dict)) }}
{{ . }}.enabled has no effect: on OpenShift, set userId=auto
{{- end }}
{{- end }}
{{- range list "port" "tls-port" "requirepass" "masterauth" }}
{{- if include "codis.directive" (list $ .) }}
server.settings overrides {{ . }}, so the other pods may not reach the servers: remove that line
{{- end }}
{{- end }}
{{- end }}
