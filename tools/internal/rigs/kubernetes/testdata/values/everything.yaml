replicas: 6
image: {repository: registry.example.test/ashlar, tag: 4, digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000"}
imagePullSecrets: [{name: registry}]
auth: {secretKey: "a: \"secret\"", clusterSecret: a-cluster-secret-of-32-characters, keyringSecret: "1234"}
persistence: {size: 1.5Ti, storageClass: "-"}
blockVolumes: {count: 2, storageClass: block}
erasureCode: 4+2
provision:
  buckets:
    photos: {quota: {objects: 10000000}}
alerts: {mailTo: [a@example.org, b@example.org], mailFrom: s3@example.org, mailServer: "smtp.example.org:465", mailTLS: tls, mailUser: s3, existingSecret: alerts, delay: 15m}
mountSecrets: [a.b, c]
gatewayConfig: |
  region = "eu"
  [rates]
  user = {requests-per-second = 500}
daemonConfig: spin-down = true
trustedProxies: [10.0.0.0/24, "fd00::/64"]
tls: {secretName: tls}
service: {type: LoadBalancer, http: true, port: 80, httpsPort: 443, annotations: {a: "true"}, nodePort: 30900, httpsNodePort: 30943, loadBalancerSourceRanges: [192.0.2.0/24]}
ingress:
  enabled: true
  className: haproxy
  annotations: {a: "0"}
  hosts: [s3.example.test, "*.s3.example.test"]
  tls: [{secretName: tls, hosts: [s3.example.test]}]
console:
  enabled: true
  ingress: {enabled: true, hosts: [console.example.test]}
metrics:
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
stopWaitSeconds: 604800
spread: {zones: required, nodes: required}
resources: {limits: {cpu: 2, memory: 4Gi}}
podSecurityContext: {runAsUser: 1000680000, supplementalGroups: [44]}
nodeSelector: {storage: "true"}
tolerations: [{key: storage, operator: Exists}]
affinity:
  nodeAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 1, preference: {matchExpressions: [{key: fast, operator: Exists}]}}
priorityClassName: storage
serviceAccountName: storage
podLabels: {team: "1"}
podAnnotations: {a: b}
extraEnv: [{name: ASHLAR_LOG_LEVEL, value: info}]
extraVolumes: [{name: ca, configMap: {name: ca}}]
extraVolumeMounts: [{name: ca, mountPath: /ca}]
clusterDomain: example.test
global: {imageRegistry: mirror.example.test, imagePullSecrets: [mirror, {name: registry}]}
networkPolicy: {enabled: true, allowExternal: false, from: [{namespaceSelector: {matchLabels: {a: b}}}]}
serviceAccount: {create: true, annotations: {a: b}}
commonLabels: {release: all, app.kubernetes.io/component: mine}
