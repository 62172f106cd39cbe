{{- if not .Values.auth.existingSecret }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "ashlar.metadata" (list . "-root") | nindent 2 }}
data:
  accessKey: {{ b64enc .Values.auth.accessKey | quote }}
  secretKey: {{ b64enc .Values.auth.secretKey | quote }}
---
# The keyring is derived from this secret, so no upgrade may change it and no uninstall delete it.
apiVersion: v1
kind: Secret
metadata:
  {{- include "ashlar.metadata" (list . "-cluster") | nindent 2 }}
  {{- include "ashlar.keep" . | nindent 2 }}
immutable: true
data:
  clusterSecret: {{ b64enc .Values.auth.clusterSecret | quote }}
{{- end }}
