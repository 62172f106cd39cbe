openshift: true
replicas: 1
auth: {existingSecret: ashlar}
persistence: {existingClaim: mine}
nameOverride: s3
networkPolicy: {enabled: true}
