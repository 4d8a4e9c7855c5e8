{{/* The chart installs no older image, and changes no cluster that runs one. */}}
{{- define "codis.lastRelease" -}}
0.6.0
{{- end }}

{{/* Not empty if a tag starts with a version before the last release. Other tags show nothing. */}}
{{- define "codis.isTooOld" -}}
{{- with regexFind "^v?(0|[1-9][0-9]{0,3})\\.(0|[1-9][0-9]{0,3})(\\.(0|[1-9][0-9]{0,3}))?" . }}
{{- if semverCompare (print "<" (include "codis.lastRelease" .)) . }}true{{ end }}
{{- end }}
{{- end }}

{{/* One line for each dashboard, proxy or sentinel of this release that is too old. */}}
{{- define "codis.tooOld" -}}
{{- $name := include "codis.name" . }}
{{- $daemons := list "dashboard" "proxy" "sentinel" }}
{{- /* The pods, since those of an interrupted update are older than their set. */}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $pod := .metadata.name }}
{{- if and
  (eq (get $labels "app.kubernetes.io/name") "codis-ha")
  (eq (get $labels "app.kubernetes.io/instance") $name)
  (has (get $labels "app.kubernetes.io/component") $daemons)
  (not (has (.status).phase (list "Succeeded" "Failed"))) }}
{{- range .spec.containers }}
{{- $tag := .image | splitList "@" | first | regexFind ":[^:/]+$" | trimPrefix ":" }}
{{- if and (eq .name "main") (include "codis.isTooOld" $tag) }}
the pod {{ $pod }} runs {{ $tag }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- /* A chart that writes no origin names its sets after the Helm release, whatever the values. */}}
{{- range $instance := list $name .Release.Name | uniq }}
{{- range $daemons }}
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
