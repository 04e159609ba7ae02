# docs/operations/kubernetes.md says how to use the chart.

image:
  repository: clusterd
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The number of core nodes: one, or three or more.
replicas: 3
# How long an upgrade waits for core nodes to be ready or removed. Helm's --timeout must be longer.
scaleDownTimeoutSeconds: 240
# Upgrade although a pod is down, so that restarting another one loses the majority for a while.
allowDegradedUpgrade: false
# Listen on IPv6 as well. Needed where pods or Services have IPv6 addresses first, or only those.
ipv6: false

# A Secret whose key `password` is the first password of the role clusterd.
# By default RELEASE-password, which is created if it is missing.
passwordSecret: ""
# Further labels of all pods, and of the objects of pool nodes.
labels: {}
# For the full names in certificates.
clusterDomain: cluster.local

core:
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 8Gi}
  # Kubernetes refuses to change these two after the install. An empty class is the default class.
  storage: 20Gi
  storageClass: ""
  # How long a pod serves after it was told to stop.
  drainSeconds: 10
  # If pods cannot be spread evenly over hosts: DoNotSchedule or ScheduleAnyway.
  hostSpread: DoNotSchedule
  # Before Kubernetes 1.35, pods have no label with their zone. This lets them read it from their Node,
  # and adds a ClusterRole that may get Nodes.
  zoneFromNode: false
  # Further flags, such as --memory-limit=4GB.
  extraArgs: []
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

# The nodes of CLUSTERs that have a SIZE.
pool:
  nodesMax: 16
  # Replaces the default sizes. Only memory is required. The disk holds the state of views and their checkpoints;
  # by default it is eight times the memory, and at least 20GB:
  #   small: {processes: 1, workers: 2, cpu: 0.5, memory: 2GB, disk: 20GB}
  sizes: {}
  # With its tag. By default that of the core nodes.
  image: ""
  storageClass: ""
  extraArgs: []
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

# Of all pods. Where the platform assigns the ids, set runAsUser and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

service:
  type: ClusterIP
  annotations: {}

tls:
  # Further names in the certificates that core nodes issue.
  names: []
  # A Secret of type kubernetes.io/tls, which core nodes use instead.
  secret: ""
  # For the PodMonitor: a name in that certificate (by default RELEASE.NAMESPACE.svc),
  # and the Secret's key with its authority (empty for a public authority).
  serverName: ""
  authorityKey: ca.crt

networkPolicy:
  enabled: false
  # Who may reach the ports sql and http of core nodes. By default all pods of the namespace.
  clients:
    - podSelector: {}
  # Who may reach the port http of all nodes.
  scrapers: []

backup:
  enabled: false
  schedule: "0 */6 * * *"
  keep: 28
  # Either an existing claim,
  claim: ""
  # or s3://bucket/prefix and a Secret with AWS_ACCESS_KEY_ID and the other variables.
  s3Url: ""
  s3Secret: ""
  # An existing ServiceAccount whose web identity takes the place of the keys, as with IRSA.
  serviceAccount: ""
  # A superuser, and a Secret with its `password`; by default that of passwordSecret.
  user: clusterd
  passwordSecret: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# The labels are those by which Prometheus or Grafana selects the object.
monitoring:
  podMonitor:
    enabled: false
    # A Secret whose key `token` is an access token.
    tokenSecret: ""
    labels: {}
  # These two cover all environments of a Prometheus: enable them in one release.
  rules:
    enabled: false
    labels: {}
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
