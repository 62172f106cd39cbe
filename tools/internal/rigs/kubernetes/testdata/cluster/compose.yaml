apiVersion: v1
kind: Service
metadata: {name: compose}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/instance: compose}
---
apiVersion: v1
kind: Pod
metadata:
  name: compose-$NAME
  labels: {app.kubernetes.io/instance: compose}
spec:
  hostname: $HOSTNAME
  subdomain: compose
  dnsConfig: {searches: [compose.default.svc.cluster.local]}
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: ashlar
      image: $IMAGE
      imagePullPolicy: Never
      env: $ENV
      readinessProbe: {exec: {command: [$CHECK]}, timeoutSeconds: 10}
      securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, emptyDir: {}}]
