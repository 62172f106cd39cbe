{{- /* Kubernetes would accept another name or domain, and reject the other changes only after Helm has
applied some. So Helm compares them with the installation first. What it finds never alters a manifest. */ -}}
{{- $name := include "ashlar.name" . }}
{{- $now := include "ashlar.fixed" . | fromYaml }}
{{- $installed := false }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- $labels := .spec.selector.matchLabels | default dict }}
  {{- if and (eq (get $labels "app.kubernetes.io/name") $.Chart.Name) (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}
    {{- if ne .metadata.name $name }}
      {{- fail (printf "the name is fixed, and %q would get new, empty volumes: set fullnameOverride to %q" $name .metadata.name) }}
    {{- end }}
    {{- $installed = has (get $labels "app.kubernetes.io/component") (list "single" "cluster") }}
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
{{- /* A copy in a parent chart cannot see disabled ones, so its default name may have been theirs. */}}
{{- $unnamedCopy := and (contains "/charts/" .Template.BasePath) (not (or .Values.fullnameOverride .Values.nameOverride)) }}
{{- if and $unnamedCopy (not $installed) }}
  {{- $owners := list ((lookup "v1" "ConfigMap" .Release.Namespace (print $name "-owner")).data).chart }}
  {{- $labels := ((lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)).metadata).labels | default dict }}
  {{- if has (get $labels "app.kubernetes.io/component") (list "single" "cluster") }}
    {{- $owners = append $owners (get $labels "app.kubernetes.io/name") }}
  {{- end }}
  {{- with without (compact $owners) .Chart.Name }}
    {{- fail (printf "the name %s and its claims belong to the subchart %q: set %s.fullnameOverride to another name for a new store, or to %q to take that store over" $name (first .) $.Chart.Name $name) }}
  {{- end }}
{{- end }}
{{- /* Because of fsGroup, the kubelet would change MinIO's files before Ashlar can reject the volume.
Bitnami's chart names its claims as this one does. */}}
{{- $claimName := .Values.persistence.existingClaim | default (and (contains "minio" $name) (include "ashlar.persistent" .) (printf "data-%s-0" $name)) }}
{{- if and $claimName (not $installed) }}
  {{- $claim := (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claimName).metadata | default dict }}
  {{- $marks := merge dict ($claim.labels | default dict) (pick ($claim.annotations | default dict) "meta.helm.sh/release-name") }}
  {{- if not (has (get $marks "app.kubernetes.io/component") (list "single" "cluster")) }}
    {{- range $key, $value := $marks }}
      {{- if regexMatch `^(app|app\.kubernetes\.io/name|meta\.helm\.sh/release-name)=(.*-)?minio$|^(helm\.sh/)?chart=minio-\d|^v\d\.min\.io/` (printf "%s=%s" $key $value) }}
        {{- fail (printf "the claim %s is MinIO's (%s=%s), and Ashlar cannot use its files: install on another claim, and see \"Import from MinIO\" in kubernetes.md. If it has no data of MinIO, remove that label or annotation" $claimName $key $value) }}
      {{- end }}
    {{- end }}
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
{{- if $unnamedCopy }}
---
# It stays with the claims, so that Kubernetes rejects another subchart that would get their name.
# Set fullnameOverride of that subchart, or delete this after the claims.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ashlar.metadata" (list . "-owner") | nindent 2 }}
  {{- include "ashlar.keep" . | nindent 2 }}
    argocd.argoproj.io/sync-wave: "-1"
immutable: true
data:
  chart: {{ quote .Chart.Name }}
{{- end }}
