# Copies the objects, settings and users on a MinIO volume into a release of the Helm chart; see
# "Import from MinIO" in docs/start/kubernetes.md. MinIO runs inside this Job, and only it mounts the
# volume. Stop your own MinIO first: two must not use one volume. It needs Kubernetes 1.29.
#
# Change the lines that are marked EDIT. For a MinIO with several drives, mount all claims, and give
# it the same paths as before.
apiVersion: batch/v1
kind: Job
metadata:
  name: import-minio
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {ashlar-client: "true"} # EDIT: the release's Service and "-client", for its networkPolicy
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        # EDIT: MinIO's user. There is no fsGroup, because that would change the owner of its files.
        runAsUser: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # If this fails, the claim or the path is wrong. MinIO would format it, and the import would
        # succeed without your objects. For a drive in a folder of the volume, add a subPath to &old.
        - name: find-drive
          image: &minio quay.io/minio/minio:RELEASE.2025-01-20T14-49-07Z # EDIT: the one that you run
          command: [mc, --config-dir, /tmp/mc, stat, /old/.minio.sys/format.json]
          securityContext: &restricted {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [&old {name: old, mountPath: /old}, &work {name: work, mountPath: /tmp}]
        - name: minio
          image: *minio
          restartPolicy: Always # it runs until the import ends
          command: [minio, server, /old, --certs-dir, /tmp/certs]
          env: &source # add your other settings of MinIO, such as those of its encryption
            - name: MINIO_ROOT_USER
              valueFrom: &user {secretKeyRef: {name: minio, key: rootUser}} # EDIT
            - name: MINIO_ROOT_PASSWORD
              valueFrom: &password {secretKeyRef: {name: minio, key: rootPassword}} # EDIT
            - {name: MINIO_UPDATE, value: "off"}
            - {name: MINIO_BROWSER, value: "off"}
            - {name: MC_CONFIG_DIR, value: /tmp/mc}
          startupProbe:
            httpGet: {path: /minio/health/cluster, port: 9000}
            periodSeconds: 3
            timeoutSeconds: 5
            failureThreshold: 200
          securityContext: *restricted
          volumeMounts: [*old, *work]
        - name: sign-in
          image: *minio
          command: [mc, alias, set, --, old, "http://127.0.0.1:9000", $(MINIO_ROOT_USER), $(MINIO_ROOT_PASSWORD)]
          env: *source
          securityContext: *restricted
          volumeMounts: [*work]
        - name: export-users
          image: *minio
          command: [mc, admin, cluster, iam, export, old]
          workingDir: /tmp
          env: *source
          securityContext: *restricted
          volumeMounts: [*work]
      containers:
        - name: import
          image: localhost/ashlar # EDIT: that of the chart
          imagePullPolicy: IfNotPresent
          args: [import, "http://127.0.0.1:9000", --iam, /tmp/old-iam-info.zip, --final, --verify]
          env:
            - {name: ASHLAR_SOURCE_ACCESS_KEY, valueFrom: *user}
            - {name: ASHLAR_SOURCE_SECRET_KEY, valueFrom: *password}
            - {name: AWS_ENDPOINT_URL, value: "http://ashlar:9000"} # EDIT: the release's Service
            - {name: ASHLAR_ACCESS_KEY, valueFrom: {secretKeyRef: {name: ashlar-auth, key: accessKey}}} # EDIT
            - {name: ASHLAR_SECRET_KEY, valueFrom: {secretKeyRef: {name: ashlar-auth, key: secretKey}}} # EDIT
          securityContext: *restricted
          volumeMounts: [*work]
      volumes:
        - {name: old, persistentVolumeClaim: {claimName: minio}} # EDIT
        - {name: work, emptyDir: {}}
