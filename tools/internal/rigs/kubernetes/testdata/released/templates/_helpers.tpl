{{- define "ashlar.name" -}}
{{- .Values.fullnameOverride | default (contains "ashlar" .Release.Name | ternary .Release.Name (printf "%s-ashlar" .Release.Name)) -}}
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

{{- define "ashlar.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Arguments: the context, and a suffix of the name. Further labels may follow. */}}
{{- define "ashlar.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "ashlar.name" $root) (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "ashlar.selector" $root | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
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
