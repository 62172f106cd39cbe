{{- /* The schema's messages would give no remedy for these, or would show a secret. */ -}}
{{- if eq (int .Values.replicas) 2 }}
  {{- fail "replicas: two pods have no majority when one fails: use 1, or 3 and more" }}
{{- end }}
{{- $name := include "ashlar.name" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
  {{- fail (printf "%q cannot name pods and Services: set fullnameOverride to at most 52 letters, digits and dashes, beginning with a letter" $name) }}
{{- end }}
{{- with .Values.auth }}
  {{- if .existingSecret }}
    {{- if or .secretKey .clusterSecret }}
      {{- fail "auth: set existingSecret, or secretKey and clusterSecret, not both" }}
    {{- end }}
  {{- else if or (lt (len .secretKey) 8) (lt (len .clusterSecret) 32) }}
    {{- fail "there are no default secrets: set auth.existingSecret, or auth.secretKey (at least 8 characters) and auth.clusterSecret (at least 32). `openssl rand -hex 20` creates one" }}
  {{- end }}
{{- end }}
{{- if and .Values.persistence.capacity (int .Values.blockVolumes.count) }}
  {{- fail "persistence.capacity does not apply to block volumes: remove it" }}
{{- end }}
{{- if and .Values.console.ingress.enabled (not (include "ashlar.consoleService" .)) }}
  {{- fail "console.ingress needs console.enabled, and trustedProxies or tls.secretName" }}
{{- end }}
