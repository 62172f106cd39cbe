# docs/start/kubernetes.md explains the tasks. Helm rejects a change of a "fixed" value after the installation.

# 1, or 3 to 100. A cluster can grow and shrink, but one pod cannot become a cluster.
replicas: 3

# A parent chart's values. imageRegistry replaces the registry of image.repository, and
# imagePullSecrets are added to the chart's own. Others are ignored.
global: {}

image:
  repository: localhost/ashlar
  # Default: the chart's appVersion. Use quotes: without them, YAML turns 1.0 into 1.
  tag: ""
  # "sha256:..."; it takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

auth:
  # A Secret with the keys accessKey, secretKey and clusterSecret, in place of the next three values.
  # After you change a Secret of your own, run `kubectl rollout restart` on the StatefulSet.
  existingSecret: ""
  # The root key.
  accessKey: ADMIN
  secretKey: ""
  # At least 32 characters; fixed. The CA and the keyring are derived from it, so keep a copy.
  clusterSecret: ""
  # A Secret whose key "keyring" is used in place of the derived keyring, so that you can rotate it.
  keyringSecret: ""

# Each pod's file system volume: metadata and, without block volumes, objects. All but capacity are fixed.
persistence:
  # false is for tests: the objects are lost with the pods.
  enabled: true
  # A claim of your own, for replicas: 1. The pods of a cluster use existing claims named data-NAME-0 and so on.
  # Never name MinIO's claim: Kubernetes changes the group and mode of its files before Ashlar can
  # reject it. Helm recognises only the usual labels, and tools that only render recognise nothing.
  existingClaim: ""
  # To raise it, see "Expand the volumes" in kubernetes.md.
  size: 20Gi
  # Default: the cluster's default class. "-" selects volumes without a class.
  # Prefer a class without replication of its own.
  storageClass: ""
  # Upper limit for the objects on a volume that does not enforce its size, such as a directory of
  # the node. It can be raised; a lower value is ignored with a warning.
  capacity: ""

# Each pod's raw block volumes for objects. Count, size and class are fixed.
blockVolumes:
  count: 0
  size: 100Gi
  storageClass: ""
  # The group that owns block devices on the nodes, usually "disk". A pod's log names it if it is
  # another. false adds no group; so does null, except in a parent chart.
  group: 6

# Erasure code of a new store, such as "4+2". Default: by the number of pods and volumes.
erasureCode: ""

# Buckets, users, groups and policies, as in docs/tasks/provision.md. A change restarts the pods, and
# each applies them when it starts. Helm rejects most mistakes, but reads no files, and only a policy's
# outline. If a pod finds the value malformed, a new store exits with the reason in its log; one
# with data keeps serving. That one shows PROVISION_FAILED in `ashlar status`, as any store does for
# a step that fails.
# The value goes into a ConfigMap, so name secrets with "secret-file". Helm requires a mount for files
# below /secrets, and extraEnv for variables, unless a label or annotation of the pods contains
# "inject", "vault" or "secret".
provision: {}
# Secrets that are mounted at /secrets/NAME, for "secret-file" in provision and in gatewayConfig.
mountSecrets: []

# Further lines of gateway.toml and daemon.toml.
gatewayConfig: ""
daemonConfig: ""
# Addresses or networks of the ingress controller. They must not include clients.
trustedProxies: []

tls:
  # A Secret of the type kubernetes.io/tls. The pods then serve HTTPS instead of HTTP, also for the console.
  secretName: ""

service:
  type: ClusterIP
  # Whether S3 is served over plain HTTP too. Default: only without tls.secretName.
  # http: true
  port: 9000
  httpsPort: 9443
  # For the types NodePort and LoadBalancer. 0 lets Kubernetes choose.
  nodePort: 0
  httpsNodePort: 0
  # For the type LoadBalancer: the networks of the clients. Default: all.
  loadBalancerSourceRanges: []
  annotations: {}

# It needs trustedProxies. Use its annotations to lift the limit on request bodies and to turn
# buffering off, as docs/tasks/proxies.md says for any proxy.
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
  # Also put console-s3-url = "https://s3.example.com" into gatewayConfig.
  ingress:
    enabled: false
    className: ""
    annotations: {}
    hosts: []
    tls: []

# Messages when the cluster needs you, as in docs/tasks/alerts.md. Each value is a flag of `ashlar alert set`.
alerts:
  mailTo: []
  mailFrom: ""
  # Such as smtp.example.org:587.
  mailServer: ""
  mailTLS: ""
  mailUser: ""
  # A Secret with any of the keys mailPassword, webhook, ntfy, ping and ca.
  existingSecret: ""
  delay: ""

metrics:
  # Serves /metrics without authentication. A ServiceMonitor implies it.
  enabled: false
  # It needs the Prometheus operator. docs/tasks/monitoring.md has the alert rules.
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}

# Closes the internal ports to all other pods. Outgoing traffic is not restricted.
networkPolicy:
  enabled: false
  # false limits S3, the console and the metrics to pods with the label NAME-client: "true", and to "from".
  allowExternal: true
  # As in a NetworkPolicy: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress}}}]
  from: []

# How long a deleted pod keeps running while the cluster cannot spare it. Stopping it then loses no
# data, but requests can fail until it is back. A forced deletion skips the wait.
stopWaitSeconds: 3600
podDisruptionBudget:
  enabled: true
  # AlwaysAllow lets a node drain evict a pod that is not ready. "" omits the field.
  unhealthyPodEvictionPolicy: AlwaysAllow

# "required", "preferred" or "none".
spread:
  # Equally many pods in every zone. "required" leaves nodes without a zone label unused.
  zones: preferred
  # At most one pod on a node.
  nodes: preferred

# Unless you set a request or limit for them, a pod requests 500m of CPU, and the memory of
# docs/start/sizing.md: 4Gi, plus 256Mi for each block volume beyond two.
# false requests nothing; so does null, except in a parent chart.
# Buffers, caches and the Go heap follow a memory limit. For a trial: {limits: {memory: 1Gi}}.
resources: {}

# true omits runAsUser, runAsGroup and fsGroup of podSecurityContext, which OpenShift assigns.
openshift: false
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

# The pods get no token for the Kubernetes API.
serviceAccount:
  create: false
  # Default: with create, NAME; otherwise the namespace's default account.
  name: ""
  annotations: {}
# The same as serviceAccount.name.
serviceAccountName: ""

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# For all resources and the pods, but not for the claims.
commonLabels: {}
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# These three are part of the pods' DNS names, and fixed. NAME is fullnameOverride, or else the
# release's name followed by nameOverride, which defaults to "ashlar". If a parent chart has
# several copies without either value, each has its alias there: name the copy that you add.
# Disabled copies do not count, so name every copy that has a condition or tags. Otherwise the
# retained ConfigMap NAME-owner reserves the name, and so the claims, for the first that was enabled.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
