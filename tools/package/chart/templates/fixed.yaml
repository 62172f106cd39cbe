{{- /* Kubernetes would accept another name or domain, and reject the other changes only after Helm has
applied some. So Helm compares them with the installation first. What it finds never alters a manifest. */ -}}
{{- $name := include "ashlar.name" . }}
{{- $now := include "ashlar.fixed" . | fromYaml }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- $labels := .spec.selector.matchLabels | default dict }}
  {{- if and (eq (get $labels "app.kubernetes.io/name") $.Chart.Name) (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}
    {{- if ne .metadata.name $name }}
      {{- fail (printf "the name is fixed, and %q would get new, empty volumes: set fullnameOverride to %q" $name .metadata.name) }}
    {{- end }}
    {{- range $key, $before := get (.metadata.annotations | default dict) "ashlar/fixed-values" | default "{}" | fromJson }}
      {{- if eq $before (get $now $key) }}
      {{- else if eq $key "persistence.size" }}
        {{- fail (printf "persistence.size is %s in the StatefulSet, where Kubernetes cannot change it: see \"Expand the volumes\" in kubernetes.md" $before) }}
      {{- else }}
        {{- fail (printf "%s is fixed: set it to %q again. For another value, install a new release and import the objects" $key $before) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with ((lookup "v1" "ConfigMap" .Release.Namespace (print $name "-peers")).data).peers }}
  {{- $before := splitList " " . | first | trimPrefix (printf "%s-0.%s-peers.%s.svc." $name $name $.Release.Namespace) }}
  {{- if and (hasPrefix (printf "%s-0.%s-peers.%s.svc." $name $name $.Release.Namespace) .) (ne $before $.Values.clusterDomain) }}
    {{- fail (printf "clusterDomain is fixed: set it to %q again. If the domain has changed, see \"Move to another namespace\" in kubernetes.md" $before) }}
  {{- end }}
{{- end }}
{{- with ((lookup "v1" "Secret" .Release.Namespace (print $name "-cluster")).data).clusterSecret }}
  {{- if and (not $.Values.auth.existingSecret) (ne (b64dec .) $.Values.auth.clusterSecret) }}
    {{- fail (printf "auth.clusterSecret is fixed, because the objects are encrypted with it: set that of the Secret %s-cluster again" $name) }}
  {{- end }}
{{- end }}
# Tools that only render the chart find no installation. For them, Kubernetes rejects a change of this.
# That includes a further key: a later version that needs one must give the ConfigMap another name.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ printf "%s-%s-fixed" .Release.Name (include "ashlar.alias" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ashlar.labels" . | nindent 4 }}
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data:
  name: {{ quote $name }}
  clusterDomain: {{ quote .Values.clusterDomain }}
  existingClaim: {{ .Values.persistence.existingClaim | default "" | quote }}
