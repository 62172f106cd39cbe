# docs/kubernetes.md explains the tasks. "Fixed" values cannot change after the installation.

# 1, or 3 to 100. A cluster can grow and shrink, but one pod cannot become a cluster.
replicas: 3

image:
  repository: localhost/ashlar
  # Default: the chart's appVersion.
  tag: ""
  # "sha256:..."; it takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

auth:
  # A Secret with the keys accessKey, secretKey and clusterSecret, in place of the next three values.
  existingSecret: ""
  # The root key.
  accessKey: ADMIN
  secretKey: ""
  # At least 32 characters; fixed. The CA and the keyring are derived from it, so keep a copy.
  clusterSecret: ""
  # A Secret whose key "keyring" is used in place of the derived keyring.
  keyringSecret: ""

# Each pod's file system volume: metadata and, without block volumes, objects. Size and class are fixed.
persistence:
  size: 20Gi
  # Default: the cluster's default class. "-" selects volumes without a class.
  storageClass: ""
  # Upper limit for the objects on a volume that does not enforce its size. It can be raised.
  capacity: ""

# Each pod's raw block volumes for objects. Count, size and class are fixed.
blockVolumes:
  count: 0
  size: 100Gi
  storageClass: ""
  # The group that owns block devices on the nodes, usually "disk". null adds no group.
  group: 6

# Erasure code of a new store, such as "4+2". Default: by the number of pods and volumes.
erasureCode: ""

# Buckets, users, groups and policies, as in docs/provision.md. Every pod applies them when it starts.
provision: {}
# Secrets that are mounted at /secrets/NAME, for "secret-file" in provision and in gatewayConfig.
mountSecrets: []

# Further lines of gateway.toml and daemon.toml.
gatewayConfig: ""
daemonConfig: ""
# Addresses or networks of the ingress controller. They must not include clients.
trustedProxies: []

tls:
  # A Secret of the type kubernetes.io/tls. It adds HTTPS to the Service.
  secretName: ""

service:
  type: ClusterIP
  port: 9000
  httpsPort: 9443
  annotations: {}

ingress:
  enabled: false
  className: ""
  annotations: {}
  hosts: []
  # As in an Ingress: [{secretName: s3-tls, hosts: [s3.example.com]}]
  tls: []

console:
  # Without tls.secretName or trustedProxies it has no Service: use kubectl port-forward to port 9002.
  enabled: false
  mode: read-write
  # Sessions are local to a pod, so this Ingress needs your controller's setting for sticky sessions.
  ingress:
    enabled: false
    className: ""
    annotations: {}
    hosts: []
    tls: []

metrics:
  # Serves /metrics without authentication. A ServiceMonitor implies it.
  enabled: false
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}

# How long a deleted pod keeps running while the cluster cannot spare it.
stopWaitSeconds: 3600
podDisruptionBudget:
  enabled: true

# "required", "preferred" or "none".
spread:
  # Equally many pods in every zone. "required" leaves nodes without a zone label unused.
  zones: preferred
  # At most one pod on a node.
  nodes: preferred

resources:
  requests:
    cpu: 100m
    memory: 512Mi

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # "Always" would make the private keys readable for the group at every start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
serviceAccountName: ""
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Both are part of the pods' DNS names, and fixed.
fullnameOverride: ""
clusterDomain: cluster.local
