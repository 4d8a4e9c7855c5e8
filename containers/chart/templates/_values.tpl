{{/* Reads values, and what the cluster has. `--reuse-values` omits the defaults of newer values. */}}

{{/* Takes the name of a value that should be text, and the value. YAML reads 1.10 as 1.1. */}}
{{- define "codis.text" -}}
{{- $text := kindIs "float64" (last .) | ternary (toJson (last .)) (toString (last .)) }}
{{- if and (kindIs "float64" (last .)) (not (regexMatch "^[0-9]{1,15}$" $text)) }}
{{- fail (printf "%s is read as the number %s: put it in quotes" (first .) $text) }}
{{- end }}
{{- $text }}
{{- end }}

{{- define "codis.tag" -}}
{{ include "codis.text" (list "image.tag" (.Values.image.tag | default .Chart.AppVersion)) }}
{{- end }}

{{/* Merges a list of maps of labels or annotations. Later ones override earlier ones. */}}
{{- define "codis.texts" -}}
{{- $all := dict }}
{{- range $map := compact . }}
{{- range $name, $value := $map }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $all $name (include "codis.text" (list $name $value)) }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{/* Takes two maps, and returns the first with the keys of the second. A null removes a key. */}}
{{- define "codis.overridden" -}}
{{- $all := first . }}
{{- range $key, $value := last . }}
{{- $_ := set $all $key $value }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $all $key }}
{{- end }}
{{- end }}
{{- /* Other charts have a key `enabled` here, which Kubernetes rejects. */}}
{{- omit $all "enabled" | toJson }}
{{- end }}

{{/* The bytes of a quantity of Kubernetes, such as 1.5Gi. */}}
{{- define "codis.bytes" -}}
{{- $text := toString (. | default 0) }}
{{- $unit := regexFind "[A-Za-z]*$" $text }}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15
  "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- if not (hasKey $units $unit) }}
{{- fail (printf "%s is not a size: write it like 512Mi or 8Gi" $text) }}
{{- end }}
{{- mulf (trimSuffix $unit $text) (get $units $unit) | int64 }}
{{- end }}

{{/* The first argument of a directive in server.settings, in lower case. Takes root and its name. */}}
{{- define "codis.directive" -}}
{{- $settings := (first .).Values.server.settings | default "" }}
{{- $lines := regexFindAll (printf "(?im)^[ \t]*%s[ \t]+\\S+" (last .)) $settings -1 }}
{{- last $lines | default "" | regexFind "\\S+$" | trimAll "\"'" | lower }}
{{- end }}

{{/* Not empty if the maxmemory of the servers exceeds their memory request. */}}
{{- define "codis.exceedsRequest" -}}
{{- $text := include "codis.directive" (list . "maxmemory") }}
{{- $units := dict "k" "k" "m" "M" "g" "G" "kb" "Ki" "mb" "Mi" "gb" "Gi" }}
{{- $size := print (regexFind "^[0-9]*" $text) (get $units (regexFind "[a-z]*$" $text)) }}
{{- $resources := .Values.server.resources | default dict }}
{{- $request := ($resources.requests).memory | default ($resources.limits).memory }}
{{- if gt (include "codis.bytes" $size | int64) (include "codis.bytes" $request | int64) -}}
maxmemory {{ $text }} exceeds the memory request of {{ $request | default 0 }}
{{- end }}
{{- end }}

{{/* Not empty if Helm can read the cluster. `helm template`, and so Argo CD, cannot. */}}
{{- define "codis.isLive" -}}
{{ if lookup "v1" "Service" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* The number of proxies. An upgrade keeps the number that an autoscaler has chosen. */}}
{{- define "codis.proxies" -}}
{{- $name := print (include "codis.name" .) "-proxy" }}
{{- $count := int .Values.proxy.replicas }}
{{- $present := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- if and $present (ne $present $count) }}
{{- range (lookup "autoscaling/v2" "HorizontalPodAutoscaler" .Release.Namespace "").items }}
{{- if and (eq .spec.scaleTargetRef.kind "StatefulSet") (eq .spec.scaleTargetRef.name $name) }}
{{- $count = $present }}
{{- end }}
{{- end }}
{{- end }}
{{- $count }}
{{- end }}
