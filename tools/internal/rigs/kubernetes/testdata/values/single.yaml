replicas: 1
auth: {secretKey: the-root-secret, clusterSecret: a-cluster-secret-of-32-characters, keyringSecret: keyring}
blockVolumes: {count: 2, size: 20Gi, storageClass: block}
provision:
  buckets:
    photos: {quota: {objects: 10000000}}
tls: {secretName: tls}
service: {http: true}
console: {enabled: true}
metrics: {enabled: true}
resources: {limits: {memory: 1Gi}}
