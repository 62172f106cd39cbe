{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "ashlar.metadata" (list $ "") | nindent 2 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "ashlar.selector" $ | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - {port: metrics-gateway, interval: {{ .interval }}}
    - {port: metrics-daemon, interval: {{ .interval }}}
    - port: metrics-member
      interval: {{ .interval }}
      # Only the first three pods run a placement member.
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_name], regex: ".*-[012]"}
{{- end }}
{{- end }}
