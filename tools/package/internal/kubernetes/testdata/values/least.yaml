auth: {existingSecret: ashlar}
persistence: {capacity: 3Gi}
podDisruptionBudget: {enabled: false}
spread: {zones: none, nodes: none}
resources: null
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
