{{- range $suffix, $ingress := dict "" .Values.ingress "-console" .Values.console.ingress }}
{{- if .enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "ashlar.metadata" (list $ $suffix) | nindent 2 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ print (include "ashlar.name" $) $suffix | quote }}
                port:
                  name: {{ empty $suffix | ternary (empty (include "ashlar.http" $) | ternary "https" "http") "console" }}
    {{- else }}
    {{- fail (printf "%singress.hosts: name at least one host" (empty $suffix | ternary "" "console.")) }}
    {{- end }}
{{- end }}
{{- end }}
