apiVersion: v1
kind: Service
metadata:
  {{- include "ashlar.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "ashlar.selector" . | nindent 4 }}
  ports:
    {{- if include "ashlar.http" . }}
    - {name: http, port: {{ .Values.service.port }}, targetPort: http{{ with .Values.service.nodePort }}, nodePort: {{ . }}{{ end }}}
    {{- end }}
    {{- if .Values.tls.secretName }}
    - {name: https, port: {{ .Values.service.httpsPort }}, targetPort: https{{ with .Values.service.httpsNodePort }}, nodePort: {{ . }}{{ end }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "ashlar.metadata" (list . "-peers") | nindent 2 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # The pods must find one another before any is ready.
  publishNotReadyAddresses: true
  selector: {{- include "ashlar.selector" . | nindent 4 }}
  ports:
    - {name: probes, port: 7300}
    {{- if include "ashlar.metrics" . }}
    - {name: metrics-member, port: 7103}
    - {name: metrics-daemon, port: 7203}
    - {name: metrics-gateway, port: 9100}
    {{- end }}
{{- if include "ashlar.consoleService" . }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "ashlar.metadata" (list . "-console") | nindent 2 }}
spec:
  sessionAffinity: ClientIP
  selector: {{- include "ashlar.selector" . | nindent 4 }}
  ports:
    - {name: console, port: 9002, targetPort: console, appProtocol: {{ empty .Values.tls.secretName | ternary "http" "https" }}}
{{- end }}
