{{- define "codis.etcd" -}}
{{- $scheme := .Values.tls.existingSecret | empty | ternary "http" "https" }}
{{- $own := printf "%s://$(POD_NAME).%s" $scheme (include "codis.domain" .) }}
{{- $members := list }}
{{- range include "codis.addresses" (list . "etcd" 3 2380) | splitList "," }}
{{- $members = append $members (printf "%s=%s://%s" (splitList "." . | first) $scheme .) }}
{{- end -}}
command:
  - codis-etcd-start
  - --name=$(POD_NAME)
  - --data-dir=/data/etcd
  - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
  - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
  - --listen-metrics-urls=http://0.0.0.0:2381
  - --advertise-client-urls={{ $own }}:2379
  - --initial-advertise-peer-urls={{ $own }}:2380
  - --initial-cluster={{ join "," $members }}
  - --initial-cluster-token={{ .Release.Namespace }}-{{ include "codis.name" . }}
  - --auto-compaction-retention=1h
  {{- /* The volume also has the write-ahead log, and a second database during a defragmentation. */}}
  - --quota-backend-bytes={{ div (include "codis.bytes" .Values.etcd.storage) 4 | min 0x80000000 }}
  # A member that returns must not depose the leader.
  - --pre-vote
  - --logger=zap
  {{- if .Values.tls.existingSecret }}
  {{- range list "" "peer-" }}
  - --{{ . }}cert-file=/etc/codis-tls/tls.crt
  - --{{ . }}key-file=/etc/codis-tls/tls.key
  - --{{ . }}trusted-ca-file=/etc/codis-tls/ca.crt
  - --{{ . }}client-cert-auth
  {{- end }}
  # That check needs the reverse lookup of an address that has just changed.
  - --experimental-peer-skip-client-san-verification
  {{- end }}
ports:
  - {name: client, containerPort: 2379}
  - {name: peer, containerPort: 2380}
  - {name: http, containerPort: 2381}
# No liveness probe: this one fails without a quorum, which a restart does not restore.
readinessProbe:
  httpGet: {path: /health, port: http}
  initialDelaySeconds: {{ .Values.minReadySeconds }}
  periodSeconds: 2
  timeoutSeconds: 2
{{- end }}

{{- $scheme := .Values.tls.existingSecret | empty | ternary "http://" "https://" }}
{{- $members := include "codis.addresses" (list . "etcd" 3 2379) | replace "," (print "," $scheme) }}
{{- $env := dict "ETCDCTL_ENDPOINTS" (print $scheme $members) }}
{{- if .Values.tls.existingSecret }}
{{- range $name, $file := dict "CACERT" "ca.crt" "CERT" "tls.crt" "KEY" "tls.key" }}
{{- $_ := set $env (print "ETCDCTL_" $name) (print "/etc/codis-tls/" $file) }}
{{- end }}
{{- end }}

{{- include "codis.statefulSet" (dict
  "root" .
  "name" "etcd"
  "values" (merge (dict "replicas" 3) .Values.etcd)
  "env" $env
  "main" (include "codis.etcd" .)) }}
---
# etcd has no password, so only the pods of this release may use it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "codis.name" . }}-etcd
  labels: {{- include "codis.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "codis.selector" (dict "root" . "name" "etcd") | nindent 6 }}
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "codis.releaseSelector" . | nindent 14 }}
    - ports: [{port: http}]
