---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $NAME}
spec:
  storageClassName: $CLASS
  volumeMode: $MODE
  accessModes: [ReadWriteOnce]
  capacity: {storage: 40Gi}
  local: {path: $PATH}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: topology.kubernetes.io/zone, operator: In, values: [$ZONE]}]
