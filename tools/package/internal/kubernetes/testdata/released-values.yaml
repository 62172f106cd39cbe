# The defaults of version 4. `helm upgrade --reuse-values` uses them in place of the chart's own.
replicas: 3
image:
  repository: localhost/ashlar
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
auth:
  existingSecret: ""
  accessKey: ADMIN
  secretKey: ""
  clusterSecret: ""
  keyringSecret: ""
persistence:
  size: 20Gi
  storageClass: ""
  capacity: ""
blockVolumes:
  count: 0
  size: 100Gi
  storageClass: ""
  group: 6
erasureCode: ""
provision: {}
mountSecrets: []
gatewayConfig: ""
daemonConfig: ""
trustedProxies: []
tls:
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
  tls: []
console:
  enabled: false
  mode: read-write
  ingress:
    enabled: false
    className: ""
    annotations: {}
    hosts: []
    tls: []
metrics:
  enabled: false
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
stopWaitSeconds: 3600
podDisruptionBudget:
  enabled: true
spread:
  zones: preferred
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
fullnameOverride: ""
clusterDomain: cluster.local
