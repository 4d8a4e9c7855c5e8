image:
  # Where you have pushed the image of `make image`.
  repository: codis-ha
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of secrets.
  pullSecrets: []

# The objects and the cluster are named after the release, RELEASE-nameOverride, or fullnameOverride.
# The name cannot change later.
nameOverride: ""
fullnameOverride: ""

# A higher number adds groups and rebalances the slots.
groups: 2
# Permits fewer groups, servers or sentinels. A group's slots migrate first, and its volumes are
# deleted.
allowShrink: false

# A secret with the passwords `product`, `sentinel`, `admin` and `session`. Without one, the chart
# generates them once. Set it if you use `helm template`, which would generate them each time.
existingSecret: ""

tls:
  # A secret with tls.crt, tls.key and ca.crt turns TLS on for all ports. The certificate must name
  # *.RELEASE-pods.NAMESPACE.svc.CLUSTERDOMAIN, and the names that your clients use. Members accept
  # every certificate of this CA, so use a separate CA.
  existingSecret: ""

acl:
  # A secret whose key users.acl has the users of the clients. The proxies reload it.
  existingSecret: ""

# Objects for the Prometheus Operator.
metrics:
  serviceMonitor:
    enabled: false
    # The labels by which your Prometheus selects it.
    labels: {}
    interval: 15s
  # The alert rules. They cover all releases that a Prometheus scrapes, so one copy is enough.
  prometheusRule:
    # Both follow the ServiceMonitor by default.
    enabled: null
    labels: {}

clusterDomain: cluster.local
# How long a new pod stays unready. Keep it above the time for which the cluster's DNS caches a
# name, often 30 s, so that the others reach it before the next one stops. A proxy is ready as soon
# as a dashboard reaches it, which can take that time too.
minReadySeconds: 35
# `required` puts a group's servers on different nodes, and so the sentinels and the members of
# etcd. `preferred` also fits fewer than three nodes, but then the loss of one can lose data.
antiAffinity: required
# Shows the zones of the nodes in the status. This creates a cluster role that may read nodes.
readNodes: false
# Empty: the default class.
storageClass: ""
nodeSelector: {}
tolerations: []
# Each component below can have a priorityClassName of its own.
priorityClassName: ""
# For all objects except the volumes.
commonLabels: {}
podLabels: {}
podAnnotations: {}
# The user and the group of all processes and volumes. With `auto`, OpenShift chooses them.
userId: 10001
# Keys that override the chart's own, which meet the `restricted` level: for pods and for containers.
podSecurityContext: {}
securityContext: {}

server:
  # For each group, including its master.
  replicas: 2
  storage: 8Gi
  # For the handover, and for the first append-only file of this or another server after a full
  # sync, or the final snapshot: about two minutes each for 10 GB.
  terminationGracePeriodSeconds: 600
  # Lines of redis.conf. Keep maxmemory at about half of the memory request. Periodic
  # snapshots are off, unless these lines have `save` or `appendonly no`.
  settings: |
    maxmemory 1gb
  # The buffers of replication are sized to fit the memory request.
  resources:
    requests: {cpu: 250m, memory: 2Gi}

sentinel:
  replicas: 3
  storage: 1Gi
  resources:
    requests: {cpu: 100m, memory: 64Mi}

proxy:
  # A HorizontalPodAutoscaler overrides it.
  replicas: 2
  serviceType: ClusterIP
  serviceAnnotations: {}
  # The master names for which each pod answers as a sentinel on port 19379, such as [mymaster].
  # The answers name pods, so no service has that port. Empty: it is closed.
  sentinelMasters: []
  # More than drain_delay plus drain_timeout.
  terminationGracePeriodSeconds: 30
  # Keys of proxy.toml.
  settings:
    session_break_on_unready: true
    # The service needs a moment to stop sending new connections.
    drain_delay: 5s
  resources:
    requests: {cpu: 250m, memory: 256Mi}

dashboard:
  replicas: 2
  # Keys of dashboard.toml.
  settings:
    sentinel_down_after: 5s
    sentinel_unreachable_after: 1s
    sentinel_failover_timeout: 1m
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# The web page.
fe:
  replicas: 1
  serviceAnnotations: {}
  resources:
    requests: {cpu: 10m, memory: 32Mi}

# Three members store the cluster's records.
etcd:
  # The quota of the database is a quarter of it, and at most 2Gi.
  storage: 1Gi
  resources:
    requests: {cpu: 100m, memory: 128Mi}

# The job that adds and removes groups, and replaces outdated pods.
apply:
  # How long one try may take. A failed one is repeated.
  wait: 1h
  resources:
    requests: {cpu: 10m, memory: 32Mi}

# The pod for which `helm --wait` waits, and in which you run restores.
toolbox:
  # A restore needs the memory of the largest group.
  resources:
    requests: {cpu: 10m, memory: 32Mi}

# Backups in S3 (docs/reference/backups.md).
backup:
  # s3://BUCKET/PREFIX. Empty: no backups.
  target: ""
  # A secret with the variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and optionally
  # AWS_ENDPOINT. The toolbox gets them too, even without a target.
  existingSecret: ""
  # The account of the backup pods and the toolbox, for a web identity in place of access keys.
  serviceAccount:
    create: false
    # An existing account, or the name of the new one; by default NAME-backup.
    name: ""
    annotations: {}
  # When a job takes a backup of one instant, and deletes old ones.
  schedule: "0 3 * * *"
  keep: 7d
  # Also save all writes, so that any second can be restored.
  follow: false
  # Accept a target that has the backups of a lost release with the same name.
  adopt: false
  # The pods spool a snapshot of each group on their node's disk.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
