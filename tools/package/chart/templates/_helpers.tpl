{{/* With --reuse-values, Helm keeps the defaults of the installed version. So a newer value may be
missing, which (.Values.a).b tolerates. */}}

{{/* The chart's name, or its alias in a parent chart. */}}
{{- define "ashlar.alias" -}}
{{- .Chart.Name | lower | replace "_" "-" -}}
{{- end }}

{{/* The name selects the claims, so an alias changes it only if several copies of the chart would share it.
The alias is then always appended, because the release's name may contain two of them. */}}
{{- define "ashlar.name" -}}
{{- $shared := gt (int .Release.AshlarCopies) 1 }}
{{- $own := .Values.nameOverride | default ($shared | ternary (include "ashlar.alias" .) "ashlar") }}
{{- $inRelease := and (or .Values.nameOverride (eq $own "ashlar")) (contains $own .Release.Name) }}
{{- .Values.fullnameOverride | default (empty $inRelease | ternary (printf "%s-%s" .Release.Name $own) .Release.Name) -}}
{{- end }}

{{/* Not empty if the pods form a cluster. */}}
{{- define "ashlar.cluster" -}}
{{- if gt (int .Values.replicas) 1 }}true{{ end -}}
{{- end }}

{{/* Not empty if the pods serve metrics. */}}
{{- define "ashlar.metrics" -}}
{{- if or .Values.metrics.enabled .Values.metrics.serviceMonitor.enabled }}true{{ end -}}
{{- end }}

{{/* Not empty if the console can be reached from outside its pod, which needs HTTPS. */}}
{{- define "ashlar.consoleService" -}}
{{- if and .Values.console.enabled (or .Values.tls.secretName .Values.trustedProxies) }}true{{ end -}}
{{- end }}

{{/* Not empty if S3 is served over plain HTTP outside the pod. */}}
{{- define "ashlar.http" -}}
{{- if or .Values.service.http (not .Values.tls.secretName) }}true{{ end -}}
{{- end }}

{{- define "ashlar.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Arguments: the context, and a suffix of the name. Further labels may follow. */}}
{{- define "ashlar.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "ashlar.name" $root) (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- include "ashlar.labels" $root | nindent 2 }}
{{- end }}

{{- define "ashlar.labels" -}}
{{- $own := dict "app.kubernetes.io/version" .Chart.AppVersion "app.kubernetes.io/managed-by" .Release.Service }}
{{- merge (include "ashlar.selector" . | fromYaml) $own (omit (.Values.commonLabels | default dict) "app.kubernetes.io/component") | toYaml }}
{{- end }}

{{- define "ashlar.image" -}}
{{- $repository := .Values.image.repository }}
{{- with (.Values.global).imageRegistry | default "" | trimSuffix "/" }}
  {{- if not (hasPrefix (print . "/") $repository) }}
    {{- $repository = print . "/" (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "") }}
  {{- end }}
{{- end }}
{{- /* Helm reads the numbers of a values file as floats. */}}
{{- $tag := kindIs "float64" .Values.image.tag | ternary (int64 .Values.image.tag) .Values.image.tag | toString }}
{{- $repository }}:{{ has $tag (list "" "<nil>") | ternary .Chart.AppVersion $tag }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{/* Parent charts list either names or references. */}}
{{- define "ashlar.pullSecrets" -}}
{{- $all := .Values.imagePullSecrets | default list }}
{{- range (.Values.global).imagePullSecrets }}
  {{- $all = append $all (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- with $all }}imagePullSecrets: {{ uniq . | toJson }}{{ end }}
{{- end }}

{{- define "ashlar.serviceAccount" -}}
{{- (.Values.serviceAccount).name | default .Values.serviceAccountName | default (empty (.Values.serviceAccount).create | ternary "" (include "ashlar.name" .)) }}
{{- end }}

{{/* A default in values.yaml would be merged with the user's limit, and could exceed it. */}}
{{- define "ashlar.resources" -}}
{{- $resources := deepCopy .Values.resources }}
{{- $requests := $resources.requests | default dict }}
{{- $memory := printf "%dMi" (sub (int .Values.blockVolumes.count) 2 | max 0 | mul 256 | add 4096) }}
{{- range $name, $amount := dict "cpu" "500m" "memory" $memory }}
  {{- if not (or (hasKey $requests $name) (hasKey ($resources.limits | default dict) $name)) }}
    {{- $_ := set $requests $name $amount }}
  {{- end }}
{{- end }}
{{- set $resources "requests" $requests | toYaml }}
{{- end }}

{{/* Not empty if the pods keep their volumes. */}}
{{- define "ashlar.persistent" -}}
{{- if ne (toString .Values.persistence.enabled) "false" }}true{{ end -}}
{{- end }}

{{/* The values of the StatefulSet that cannot change, as strings; see fixed.yaml. */}}
{{- define "ashlar.fixed" -}}
replicas: {{ empty (include "ashlar.cluster" .) | ternary "1" "3 or more" | quote }}
persistence.enabled: {{ include "ashlar.persistent" . | default "false" | quote }}
persistence.existingClaim: {{ .Values.persistence.existingClaim | default "" | quote }}
{{- if and (include "ashlar.persistent" .) (not .Values.persistence.existingClaim) }}
persistence.size: {{ quote .Values.persistence.size }}
persistence.storageClass: {{ .Values.persistence.storageClass | default "" | quote }}
{{- end }}
blockVolumes.count: {{ int .Values.blockVolumes.count | quote }}
{{- if int .Values.blockVolumes.count }}
blockVolumes.size: {{ quote .Values.blockVolumes.size }}
blockVolumes.storageClass: {{ .Values.blockVolumes.storageClass | default "" | quote }}
{{- end }}
{{- end }}

{{/* A second spread constraint would not do: the scheduler ignores both on nodes without a zone. */}}
{{- define "ashlar.antiAffinity" -}}
{{- if and (include "ashlar.cluster" .) (ne .Values.spread.nodes "none") }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "ashlar.selector" . | fromYaml)) | toJson }}
podAntiAffinity:
  {{- if eq .Values.spread.nodes "required" }}
  requiredDuringSchedulingIgnoredDuringExecution: [{{ $term }}]
  {{- else }}
  preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ $term }}}]
  {{- end }}
{{- end }}
{{- end }}

{{- define "ashlar.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .size | quote }}
{{- end }}

{{/* The user's lines come last, because they may open a table. */}}
{{- define "ashlar.gatewayConfig" -}}
{{- if not (include "ashlar.http" .) }}
listen = "127.0.0.1:9000"
{{- end }}
{{- if .Values.tls.secretName }}
tls-listen = ":9443"
tls-cert-file = "/tls/tls.crt"
tls-key-file = "/tls/tls.key"
{{- end }}
{{- with .Values.trustedProxies }}
trusted-proxies = {{ toJson . }}
{{- end }}
{{- if .Values.console.enabled }}
console = "{{ if not (include "ashlar.consoleService" .) }}127.0.0.1{{ end }}:9002"
console-mode = {{ quote .Values.console.mode }}
{{- end }}
{{ .Values.gatewayConfig }}
{{- end }}

{{/* Claims need it too: they inherit the label by which Argo CD may track its resources. */}}
{{- define "ashlar.keep" -}}
annotations:
  helm.sh/resource-policy: keep
  argocd.argoproj.io/sync-options: Prune=false,Delete=false
{{- end }}
