{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "ashlar.metadata" (list $ "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "ashlar.selector" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "ashlar.selector" $ | nindent 14 }}
    - ports:
        {{- if include "ashlar.http" $ }}
        - port: 9000
        {{- end }}
        {{- if $.Values.tls.secretName }}
        - port: 9443
        {{- end }}
        {{- if include "ashlar.consoleService" $ }}
        - port: 9002
        {{- end }}
        {{- if include "ashlar.metrics" $ }}
        - port: 7103
        - port: 7203
        - port: 9100
        {{- end }}
      {{- if eq (toString .allowExternal) "false" }}
      from:
        - podSelector:
            matchLabels:
              {{ include "ashlar.name" $ }}-client: "true"
        {{- with .from }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
{{- end }}
{{- end }}
