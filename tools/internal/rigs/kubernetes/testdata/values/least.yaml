auth: {existingSecret: ashlar}
persistence: {enabled: false, capacity: 3Gi}
podDisruptionBudget: {enabled: false}
spread: {zones: none, nodes: none}
resources: null
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
