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
{{- if and .Values.persistence.existingClaim (or (include "ashlar.cluster" .) (not (include "ashlar.persistent" .))) }}
  {{- fail (printf "persistence.existingClaim needs replicas: 1 and persistence.enabled. The pods of a cluster use the claims data-%s-0 and so on, if those exist" $name) }}
{{- end }}
{{- if and (int .Values.blockVolumes.count) (not (include "ashlar.persistent" .)) }}
  {{- fail "blockVolumes need persistence.enabled, for their metadata" }}
{{- end }}
{{- with .Values.service }}
  {{- if and (or .nodePort .httpsNodePort) (eq .type "ClusterIP") }}
    {{- fail "service.nodePort and service.httpsNodePort need service.type NodePort or LoadBalancer" }}
  {{- else if and .loadBalancerSourceRanges (ne .type "LoadBalancer") }}
    {{- fail "service.loadBalancerSourceRanges needs service.type LoadBalancer" }}
  {{- end }}
{{- end }}
{{- if not (include "ashlar.http" .) }}
  {{- if and .Values.ingress.enabled (not (hasKey .Values.service "http")) }}
    {{- fail "with tls.secretName and an Ingress, set service.http: false if your controller is set up for an HTTPS backend, and otherwise true" }}
  {{- else if or .Values.service.nodePort (regexMatch "(?m)^\\s*listen\\s*=" (.Values.gatewayConfig | default "")) }}
    {{- fail "with tls.secretName, service.nodePort and listen in gatewayConfig need service.http: true" }}
  {{- end }}
{{- else if eq (toString .Values.service.http) "false" }}
  {{- fail "service.http: false needs tls.secretName" }}
{{- end }}
{{- if and (.Values.networkPolicy).from (ne (toString (.Values.networkPolicy).allowExternal) "false") }}
  {{- fail "networkPolicy.from restricts nothing unless networkPolicy.allowExternal is false" }}
{{- end }}
{{- /* Helm reads numbers as floats, which are exact below 2^53. It cannot tell 1.0 from 1. */}}
{{- if and (kindIs "float64" .Values.image.tag) (ge (float64 .Values.image.tag) 9007199254740992.0) }}
  {{- fail "image.tag is too long for a number: put it in quotes" }}
{{- end }}
{{- include "ashlar.provision" . }}
