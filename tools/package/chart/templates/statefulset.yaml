{{- $name := include "ashlar.name" . }}
{{- $cluster := include "ashlar.cluster" . }}
{{- $component := empty $cluster | ternary "single" "cluster" }}
{{- $ownClaim := and (include "ashlar.persistent" .) (not .Values.persistence.existingClaim) }}
{{- $disks := untilStep 1 (add1 .Values.blockVolumes.count | int) 1 }}
{{- $alerts := .Values.alerts | default dict }}
{{- if ne (empty $alerts.mailTo) (empty $alerts.mailServer) }}
{{- fail "alerts.mailTo and alerts.mailServer need each other" }}
{{- end }}
{{- if and $alerts.mailUser (not $alerts.existingSecret) }}
{{- fail "alerts.mailUser needs alerts.existingSecret, with the key mailPassword" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ashlar.metadata" (list . "") | nindent 2 }}
  annotations:
    ashlar/fixed-values: {{ include "ashlar.fixed" . | fromYaml | toJson | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No pod becomes ready without a majority, so they cannot start in order.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "ashlar.selector" . | nindent 6 }}
      # A selector is immutable, so Kubernetes rejects a change between one pod and a cluster.
      app.kubernetes.io/component: {{ $component }}
  template:
    metadata:
      {{- $labels := set (include "ashlar.selector" . | fromYaml) "app.kubernetes.io/component" $component }}
      labels: {{- merge $labels (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- /* The cluster secret keeps a weak root secret from being guessed through the checksum.
        A pod grows into an expanded volume when it starts. */}}
        checksum/config: {{ list .Values.provision .Values.auth .Values.persistence.size | toJson | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ empty $cluster | ternary 0 .Values.stopWaitSeconds | add 60 }}
      {{- $security := deepCopy (.Values.podSecurityContext | default dict) }}
      {{- if .Values.openshift }}
      {{- $security = omit $security "runAsUser" "runAsGroup" "fsGroup" }}
      {{- end }}
      {{- if and $disks (not (has (kindOf .Values.blockVolumes.group) (list "invalid" "bool"))) }}
      {{- $_ := set $security "supplementalGroups" (append ($security.supplementalGroups | default list) .Values.blockVolumes.group) }}
      {{- end }}
      securityContext: {{- toYaml $security | nindent 8 }}
      {{- with include "ashlar.pullSecrets" . }}
      {{ . }}
      {{- end }}
      {{- with include "ashlar.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with index $.Values $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with merge (deepCopy (.Values.affinity | default dict)) (include "ashlar.antiAffinity" . | fromYaml) }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if and $cluster (ne .Values.spread.zones "none") }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{- include "ashlar.selector" . | nindent 14 }}
      {{- end }}
      containers:
        - name: ashlar
          image: {{ include "ashlar.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - {name: ASHLAR_ACCESS_KEY_FILE, value: /auth/accessKey}
            - {name: ASHLAR_SECRET_KEY_FILE, value: /auth/secretKey}
            - {name: ASHLAR_CLUSTER_SECRET_FILE, value: /auth/clusterSecret}
            - {name: ASHLAR_PROBE_LISTEN, value: ":7300"}
            {{- range $variable, $value := dict
              "ASHLAR_KEYRING_FILE" (and .Values.auth.keyringSecret "/auth/keyring")
              "ASHLAR_PROVISION_FILE" (and .Values.provision "/provision/provision.yaml")
              "ASHLAR_CAPACITY" .Values.persistence.capacity
              "ASHLAR_CODE" .Values.erasureCode
              "ASHLAR_METRICS" (include "ashlar.metrics" .)
              "ASHLAR_ALERT_MAIL_TO" (join "," $alerts.mailTo)
              "ASHLAR_ALERT_MAIL_FROM" $alerts.mailFrom
              "ASHLAR_ALERT_MAIL_SERVER" $alerts.mailServer
              "ASHLAR_ALERT_MAIL_TLS" $alerts.mailTLS
              "ASHLAR_ALERT_MAIL_USER" $alerts.mailUser
              "ASHLAR_ALERT_DELAY" $alerts.delay
              "ASHLAR_GATEWAY_CONFIG" (include "ashlar.gatewayConfig" . | trim)
              "ASHLAR_DAEMON_CONFIG" .Values.daemonConfig }}
            {{- with $value }}
            - {name: {{ $variable }}, value: {{ replace "$" "$$" . | quote }}}
            {{- end }}
            {{- end }}
            {{- if $alerts.existingSecret }}
            {{- range $key := list "mailPassword" "webhook" "ntfy" "ping" "ca" }}
            - name: ASHLAR_ALERT_{{ snakecase $key | upper }}
              valueFrom: {secretKeyRef: {name: {{ quote $alerts.existingSecret }}, key: {{ $key }}, optional: true}}
            {{- end }}
            {{- end }}
            {{- if $cluster }}
            - name: ASHLAR_PEERS
              valueFrom: {configMapKeyRef: {name: {{ $name }}-peers, key: peers}}
            - name: ASHLAR_ZONE
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: ASHLAR_RACK
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: spec.nodeName}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- if include "ashlar.http" . }}
            - {name: http, containerPort: 9000}
            {{- end }}
            - {name: probes, containerPort: 7300}
            {{- if .Values.tls.secretName }}
            - {name: https, containerPort: 9443}
            {{- end }}
            {{- if .Values.console.enabled }}
            - {name: console, containerPort: 9002}
            {{- end }}
          livenessProbe:
            httpGet: {path: /live, port: probes}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: probes}
            periodSeconds: 3
            timeoutSeconds: 5
          {{- if $cluster }}
          lifecycle:
            preStop:
              exec:
                command: [/usr/bin/ashlar, container, ok-to-stop, --timeout, {{ int .Values.stopWaitSeconds }}s]
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          {{- if kindIs "map" .Values.resources }}
          resources: {{- include "ashlar.resources" . | nindent 12 }}
          {{- end }}
          {{- with .Values.securityContext }}
          securityContext: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: auth, mountPath: /auth, readOnly: true}
            {{- if $alerts.existingSecret }}
            - {name: alerts, mountPath: /alerts, readOnly: true}
            {{- end }}
            {{- if .Values.provision }}
            - {name: provision, mountPath: /provision, readOnly: true}
            {{- end }}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- range $i, $secret := .Values.mountSecrets }}
            - {name: secret-{{ $i }}, mountPath: {{ print "/secrets/" $secret | quote }}, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $disks }}
          volumeDevices:
            {{- range . }}
            - {name: disk-{{ . }}, devicePath: /dev/ashlar/{{ . }}}
            {{- end }}
          {{- end }}
      volumes:
        {{- if .Values.persistence.existingClaim }}
        - {name: data, persistentVolumeClaim: {claimName: {{ quote .Values.persistence.existingClaim }}}}
        {{- else if not $ownClaim }}
        - {name: data, emptyDir: {}}
        {{- end }}
        - name: auth
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: {{ .Values.auth.existingSecret | default (print $name "-root") | quote }}
                  items: [{key: accessKey, path: accessKey}, {key: secretKey, path: secretKey}]
              - secret:
                  name: {{ .Values.auth.existingSecret | default (print $name "-cluster") | quote }}
                  items: [{key: clusterSecret, path: clusterSecret}]
              {{- with .Values.auth.keyringSecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: keyring, path: keyring}]
              {{- end }}
        {{- with $alerts.existingSecret }}
        # Each key is optional, but a misspelled Secret must not turn alerts off.
        - {name: alerts, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- end }}
        {{- if .Values.provision }}
        - {name: provision, configMap: {name: {{ $name }}-provision}}
        {{- end }}
        {{- with .Values.tls.secretName }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- end }}
        {{- range $i, $secret := .Values.mountSecrets }}
        - {name: secret-{{ $i }}, secret: {secretName: {{ quote $secret }}, defaultMode: 288}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if or $ownClaim $disks }}
  volumeClaimTemplates:
  {{- end }}
    {{- if $ownClaim }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- include "ashlar.keep" . | nindent 8 }}
      spec:
        volumeMode: Filesystem
        {{- include "ashlar.claim" .Values.persistence | nindent 8 }}
    {{- end }}
    {{- range $disks }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: disk-{{ . }}
        {{- include "ashlar.keep" . | nindent 8 }}
      spec:
        volumeMode: Block
        {{- include "ashlar.claim" $.Values.blockVolumes | nindent 8 }}
    {{- end }}
