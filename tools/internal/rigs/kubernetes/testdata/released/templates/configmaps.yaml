{{- $name := include "ashlar.name" . }}
{{- if include "ashlar.cluster" . }}
---
# Outside the pod template, so that a change of the replicas restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ashlar.metadata" (list . "-peers") | nindent 2 }}
data:
  peers: >-
    {{- range until (int .Values.replicas) }}
    {{ $name }}-{{ . }}.{{ $name }}-peers.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    {{- end }}
{{- end }}
{{- with .Values.provision }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ashlar.metadata" (list $ "-provision") | nindent 2 }}
data:
  provision.yaml: |
    {{- toYaml . | nindent 4 }}
{{- end }}
