{{/* The chart installs no older image, and changes no cluster that runs one. */}}
{{- define "codis.lastRelease" -}}
0.6.0
{{- end }}

{{/* The version with which a tag starts, if any. A year is no major version. */}}
{{- define "codis.versionOf" -}}
{{ regexFind "^v?(0|[1-9][0-9]?)\\.(0|[1-9][0-9]{0,3})(\\.(0|[1-9][0-9]{0,3}))?" . }}
{{- end }}

{{/* Not empty if a tag starts with a version before the last release. */}}
{{- define "codis.isTooOld" -}}
{{- with include "codis.versionOf" . }}
{{- if semverCompare (print "<" (include "codis.lastRelease" .)) . }}true{{ end }}
{{- end }}
{{- end }}

{{/* A JSON object with the image tag of each dashboard, proxy and sentinel, by the name of its pod. */}}
{{- define "codis.runningTags" -}}
{{- $name := include "codis.name" . }}
{{- $tags := dict }}
{{- /* The pods, since those of an interrupted update are older than their set. */}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $pod := .metadata.name }}
{{- if and
  (eq (get $labels "app.kubernetes.io/name") "codis-ha")
  (eq (get $labels "app.kubernetes.io/instance") $name)
  (has (get $labels "app.kubernetes.io/component") (list "dashboard" "proxy" "sentinel"))
  (not (has (.status).phase (list "Succeeded" "Failed"))) }}
{{- range .spec.containers }}
{{- if eq .name "main" }}
{{- $_ := set $tags $pod (.image | splitList "@" | first | regexFind ":[^:/]+$" | trimPrefix ":") }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $tags }}
{{- end }}

{{/* Not empty if one of those tags is no version. Only the dashboard knows what such a pod runs. */}}
{{- define "codis.hasUnknownVersion" -}}
{{- range include "codis.runningTags" . | fromJson }}
{{- if not (include "codis.versionOf" .) }}true{{ end }}
{{- end }}
{{- end }}

{{/* One line for each dashboard, proxy or sentinel of this release that is too old. */}}
{{- define "codis.tooOld" -}}
{{- range $pod, $tag := include "codis.runningTags" . | fromJson }}
{{- if include "codis.isTooOld" $tag }}
the pod {{ $pod }} runs {{ $tag }}
{{- end }}
{{- end }}
{{- /* A chart that writes no origin names its sets after the Helm release, whatever the values. */}}
{{- range $instance := list (include "codis.name" .) .Release.Name | uniq }}
{{- range list "dashboard" "proxy" "sentinel" }}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace (print $instance "-" .) }}
{{- $isOurs := eq (dig "spec" "selector" "matchLabels" "app.kubernetes.io/name" "" $set) "codis-ha" }}
{{- if and $isOurs (not (dig "metadata" "annotations" "codis-ha/origin" "" $set)) }}
the stateful set {{ $set.metadata.name }} is of an older chart
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "codis.refuseOlder" -}}
{{- $last := include "codis.lastRelease" . }}
{{- $see := `see "An older cluster" in docs/upgrade.md` }}
{{- with include "codis.tooOld" . | splitList "\n" | compact }}
{{- fail (printf "the cluster is older than %s: %s. Upgrade it to %s first, with the chart and the image of that version, or stop the cluster: %s" $last (join ", " .) $last $see) }}
{{- end }}
{{- $tag := include "codis.tag" . }}
{{- if include "codis.isTooOld" $tag }}
{{- fail (printf "image.tag %s is older than %s: set it to %s. If the cluster still runs that version, %s" $tag $last .Chart.AppVersion $see) }}
{{- end }}
{{- end }}
