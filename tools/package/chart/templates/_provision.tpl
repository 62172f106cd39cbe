{{/* The rules of `ashlar provision` that the schema lacks; it has already checked keys and types.
A rule here must never be stricter than the program's. TestHelmAgreesWithProvision compares them. */}}
{{- define "ashlar.provision" -}}
{{- $file := .Values.provision | default dict }}
{{- range $name, $bucket := $file.buckets }}
  {{- include "ashlar.provision.bucketName" (list "buckets" $name) }}
  {{- range include "ashlar.tables" (list $file.buckets $name) | fromJsonArray }}
    {{- $args := list (print "buckets." $name) . $ }}
    {{- range $part := list "bucket" "cors" "website" "lifecycle" "notifications" "replication" }}
      {{- include (print "ashlar.provision." $part) $args }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $keyIDs := dict }}
{{- range $kind, $lengthMax := dict "policies" 128 "groups" 128 "users" 64 }}
  {{- $names := dict }}
  {{- range $name, $_ := index $file $kind }}
    {{- $at := print $kind "." $name }}
    {{- $item := include "ashlar.tables" (list (index $file $kind) $name) | fromJsonArray | first }}
    {{- $path := get $item "path" }}
    {{- include "ashlar.reject" (list $at (dict
      (printf "want a name of up to %d ASCII letters, digits and +=,.@_-" $lengthMax) (not (regexMatch (printf `^[\w+=,.@-]{1,%d}$` $lengthMax) $name))
      "another name differs only in case: keep one" (hasKey $names (lower $name))
      "want a path such as /team/, of at most 512 ASCII characters" (and $path (or (gt (len $path) 512) (not (regexMatch `^/([!-.0-~]+/)*$` $path))))
    )) }}
    {{- $_ := set $names (lower $name) true }}
    {{- if ne $kind "policies" }}
      {{- include "ashlar.provision.permissions" (list $at $item) }}
    {{- end }}
    {{- if include "ashlar.on" $item.remove }}
    {{- else if eq $kind "policies" }}
      {{- include "ashlar.provision.source" (list $at $item $ "document") }}
      {{- include "ashlar.provision.document" (list $at $item.document) }}
      {{- include "ashlar.reject" (list $at (dict
        "a policy needs a document or a document-file" (and (not (hasKey $item "document-file")) (or (not $item.document) (eq (toString $item.document) "{}")))
      )) }}
    {{- else }}
      {{- include "ashlar.provision.keys" (list (print $at ".keys") $item $ $keyIDs) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Arguments: a place, and messages with the conditions under which they apply. */}}
{{- define "ashlar.reject" -}}
{{- range $message, $applies := last . }}
  {{- if $applies }}{{ fail (printf "provision.%s: %s" (first $) $message) }}{{ end }}
{{- end }}
{{- end }}

{{/* Not empty if the value means true. */}}
{{- define "ashlar.on" -}}
{{- if regexMatch "^(?i:true|yes|on)$" (toString .) }}true{{ end -}}
{{- end }}

{{/* Arguments: a table and a key. The value as a JSON list of strings; a single value is a list of one. */}}
{{- define "ashlar.strings" -}}
{{- $all := list }}
{{- if hasKey (first .) (last .) }}
  {{- $value := get (first .) (last .) }}
  {{- range kindIs "slice" $value | ternary $value (list $value) }}
    {{- $all = append $all (kindIs "string" . | ternary . (toJson .)) }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* The same for tables. Their numbers and booleans become strings, so that 0 and false are not empty. */}}
{{- define "ashlar.tables" -}}
{{- $all := list }}
{{- if hasKey (first .) (last .) }}
  {{- $value := get (first .) (last .) }}
  {{- range kindIs "slice" $value | ternary $value (list $value) }}
    {{- $table := dict }}
    {{- range $key, $item := . }}
      {{- $_ := set $table $key (has (kindOf $item) (list "string" "map" "slice" "invalid") | ternary $item (toJson $item)) }}
    {{- end }}
    {{- $all = append $all $table }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Arguments: a place and a name. */}}
{{- define "ashlar.provision.bucketName" -}}
{{- $byte := `(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)` }}
{{- include "ashlar.reject" (list (join "." .) (dict
  "want a bucket name of 3 to 63 lower-case letters, digits, dots and hyphens" (or (not (regexMatch `^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$` (last .))) (regexMatch `\.\.|-\.|\.-` (last .)))
  "S3 reserves this bucket name: choose another" (regexMatch (printf `^(xn--|sthree-|amzn-s3-demo-)|(-s3alias|--ol-s3|\.mrap|--x-s3|--table-s3)$|^(%s\.){3}%s$` $byte $byte) (last .))
)) }}
{{- end }}

{{/* Arguments: a place, and a policy as a table or as JSON. The pods check the rest of its grammar. */}}
{{- define "ashlar.provision.document" -}}
{{- with last . }}
  {{- if ne (toString .) "{}" }}
    {{- $policy := kindIs "string" . | ternary (toString . | fromJson) . | default dict }}
    {{- include "ashlar.reject" (list (first $) (dict
      "want a policy document with a Statement, as a table or as valid JSON" (not (has "statement" (keys $policy | join " " | lower | splitList " ")))
    )) }}
    {{- range include "ashlar.tables" (list $policy "Statement") | fromJsonArray }}
      {{- $statement := toJson . | lower | fromJson }}
      {{- include "ashlar.reject" (list (first $) (dict
        "a statement needs the Effect Allow or Deny" (not (has $statement.effect (list "allow" "deny")))
        "a statement needs Action or NotAction" (not (pick $statement "action" "notaction"))
      )) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Arguments: a place, a table, the context, and a key that may also be given as KEY-file or KEY-env.
Messages do not repeat a reference, because it may be a secret that was put there by mistake. */}}
{{- define "ashlar.provision.source" -}}
{{- $table := index . 1 }}
{{- $values := (index . 2).Values }}
{{- $key := last . }}
{{- $given := pick $table $key (print $key "-file") (print $key "-env") }}
{{- $file := get $table (print $key "-file") }}
{{- $path := isAbs $file | ternary $file (print "/provision/" $file) | clean }}
{{- $variable := get $table (print $key "-env") }}
{{- /* A webhook can add files and variables that the chart does not see. */}}
{{- $injected := list $values.podAnnotations $values.podLabels $values.commonLabels | toJson | regexMatch "(?i)inject|vault|secret" }}
{{- $hasFile := or $injected (not $file) (hasPrefix "credential:" $file) (not (regexMatch "^/(secrets|provision)/" $path)) }}
{{- range $values.mountSecrets }}
  {{- $hasFile = or $hasFile (hasPrefix (print "/secrets/" . "/") $path) }}
{{- end }}
{{- range $values.extraVolumeMounts }}
  {{- $hasFile = or $hasFile (hasPrefix (print "/" .mountPath | clean | trimSuffix "/" | printf "%s/") (print $path "/")) }}
{{- end }}
{{- $hasVariable := or $injected (not $variable) (regexMatch "^(ASHLAR_|KUBERNETES_|HOSTNAME$)" $variable) }}
{{- range $values.extraEnv }}
  {{- $hasVariable = or $hasVariable (eq (toString .name) $variable) }}
{{- end }}
{{- include "ashlar.reject" (list (first .) (dict
  (printf "%s exclude each other: keep one" (keys $given | sortAlpha | join " and ")) (gt (len $given) 1)
  (printf "%s-file or %s-env is empty: give it a value" $key $key) (has "" (values (omit $given $key)))
  (printf "the pods have no such %s-file: want /secrets/NAME/KEY with NAME in mountSecrets, or a path in extraVolumeMounts" $key) (not $hasFile)
  (printf "the pods have no such %s-env: want the name of a variable in extraEnv, without $" $key) (not $hasVariable)
)) }}
{{- end }}

{{/* Arguments: a place and a user or group. */}}
{{- define "ashlar.provision.permissions" -}}
{{- $at := first . }}
{{- $item := last . }}
{{- range $name, $_ := $item.buckets }}
  {{- include "ashlar.provision.bucketName" (list (print $at ".buckets") $name) }}
{{- end }}
{{- range $name, $policy := index $item "inline-policies" }}
  {{- include "ashlar.reject" (list (print $at ".inline-policies." $name) (dict
    "want a name of up to 128 ASCII letters, digits and +=,.@_-" (not (regexMatch `^[\w+=,.@-]{1,128}$` $name))
    "the key buckets uses this name: choose another" (and (eq $name "provision-buckets") (hasKey $item "buckets"))
  )) }}
  {{- include "ashlar.provision.document" (list (print $at ".inline-policies." $name) $policy) }}
{{- end }}
{{- end }}

{{/* Arguments: a place, a user, the context, and the ids that other users have. */}}
{{- define "ashlar.provision.keys" -}}
{{- $at := first . }}
{{- $root := index . 2 }}
{{- $taken := last . }}
{{- $own := dict }}
{{- range include "ashlar.tables" (list (index . 1) "keys") | fromJsonArray }}
  {{- $id := get . "id" }}
  {{- $identity := pick . "id" "id-file" "id-env" | toJson }}
  {{- $stays := not (include "ashlar.on" .remove) }}
  {{- include "ashlar.provision.source" (list $at . $root "id") }}
  {{- include "ashlar.reject" (list $at (dict
    "an access key needs id, id-file or id-env" (not (or $id (get . "id-file") (get . "id-env")))
    (printf "the access key %s appears twice: keep one" $identity) (or (hasKey $own $identity) (and $stays (hasKey $taken $identity)))
    "want an id of 3 to 128 ASCII characters without spaces, commas and equals signs, which does not begin with ASIA"
      (and $stays $id (pick . "secret-file" "secret-env") (or (not (regexMatch `^[!-~]{3,128}$` $id)) (regexMatch "^ASIA|[,=]" $id)))
  )) }}
  {{- $_ := set $own $identity true }}
  {{- if $stays }}
    {{- $_ := set $taken $identity true }}
    {{- include "ashlar.provision.source" (list $at . $root "secret") }}
    {{- include "ashlar.provision.document" (list (print $at ".policy") .policy) }}
  {{- end }}
{{- end }}
{{- end }}
