{{- /* Counts the copies of this chart that would take the default name; see "ashlar.name". They share
.Release, and Helm renders deeper files first, so the count is complete before any manifest needs it. */ -}}
{{- if not (or .Values.fullnameOverride .Values.nameOverride) }}
  {{- $_ := set .Release "AshlarCopies" (add1 (.Release.AshlarCopies | default 0)) }}
{{- end }}
