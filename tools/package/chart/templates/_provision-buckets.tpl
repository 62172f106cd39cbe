{{/* The settings of a bucket; see _provision.tpl. Unless noted, the arguments are a place, the bucket and the context. */}}

{{- define "ashlar.provision.bucket" -}}
{{- $at := first . }}
{{- $bucket := index . 1 }}
{{- $locked := include "ashlar.on" (get $bucket "object-lock") }}
{{- $policy := get $bucket "policy" }}
{{- include "ashlar.reject" (list $at (dict
  "retention needs object-lock, which cannot be turned off again: set that to true" (and (hasKey $bucket "retention") (not $locked))
  "object lock and replication need versioning" (and (or $locked $bucket.replication) $bucket.versioning (not (include "ashlar.on" $bucket.versioning)))
  "class is empty: name a storage class, such as STANDARD" (and (hasKey $bucket "class") (not $bucket.class))
  "want policy: public-read for downloads by everybody, {} for none, or a policy document" (and (regexMatch `^[\w+=,.@-]+$` (toString $policy)) (ne (toString $policy) "public-read"))
  "want at most 50 tags" (gt (len ($bucket.tags | default dict)) 50)
)) }}
{{- include "ashlar.provision.source" (append . "policy") }}
{{- if ne (toString $policy) "public-read" }}
  {{- include "ashlar.provision.document" (list (print $at ".policy") $policy) }}
{{- end }}
{{- include "ashlar.provision.tags" (list $at $bucket) }}
{{- range include "ashlar.tables" (list $bucket "retention") | fromJsonArray }}
  {{- include "ashlar.reject" (list (print $at ".retention") (dict
    "want either days or years" (and .mode (eq (empty .days) (empty .years)))
    "the limits are 36500 days and 100 years" (or (gt (float64 .days) 36500.0) (gt (float64 .years) 100.0))
  )) }}
{{- end }}
{{- range include "ashlar.tables" (list $bucket "encryption") | fromJsonArray }}
  {{- include "ashlar.reject" (list (print $at ".encryption") (dict
    "name an algorithm, such as AES256" (not (or .algorithm .key (include "ashlar.on" (get . "bucket-key")) (include "ashlar.on" (get . "block-sse-c"))))
    "a key needs the algorithm aws:kms" (and .key (ne (get . "algorithm" | lower) "aws:kms"))
  )) }}
{{- end }}
{{- range include "ashlar.tables" (list $bucket "quota") | fromJsonArray }}
  {{- include "ashlar.reject" (list (print $at ".quota") (dict "objects must not be negative" (regexMatch "^-.*[1-9]" (get . "objects")))) }}
{{- end }}
{{- range include "ashlar.tables" (list $bucket "logging") | fromJsonArray }}
  {{- include "ashlar.reject" (list (print $at ".logging") (dict "want a prefix of at most 800 bytes" (gt (len (get . "prefix")) 800))) }}
{{- end }}
{{- end }}

{{/* Arguments: a place, and a table that may have tags. */}}
{{- define "ashlar.provision.tags" -}}
{{- range include "ashlar.tables" (list (last .) "tags") | fromJsonArray }}
  {{- range $key, $value := . }}
    {{- include "ashlar.reject" (list (print (first $) ".tags." $key) (dict
      "want only letters, digits, spaces and +-=._:/@" (regexMatch `[^\pL\pN\pM\pZ\s\v\x85+=._:/@-]` (print $key (default "" $value)))
      "want a key of 1 to 128 characters that does not begin with aws:" (regexMatch `(?is)^(aws:|$|.{129})` $key)
      "want a value of at most 256 characters" (regexMatch `(?s)^.{257}` (toString $value))
    )) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Arguments: a place, rules, and how many there may be. A rule without an id gets one from its position. */}}
{{- define "ashlar.provision.ruleIDs" -}}
{{- $ids := dict }}
{{- range $i, $rule := index . 1 }}
  {{- $id := $rule.id | default (printf "rule-%d" (add1 $i)) }}
  {{- include "ashlar.reject" (list (first $) (dict
    (printf "want at most %d rules" (last $)) (ge $i (last $))
    "each rule needs another id, of at most 255 bytes" (or (hasKey $ids $id) (gt (len $id) 255))
  )) }}
  {{- $_ := set $ids $id true }}
{{- end }}
{{- end }}

{{- define "ashlar.provision.cors" -}}
{{- range $i, $rule := include "ashlar.tables" (list (index . 1) "cors") | fromJsonArray }}
  {{- $origins := include "ashlar.strings" (list . "origins") | fromJsonArray }}
  {{- $methods := include "ashlar.strings" (list . "methods") | fromJsonArray }}
  {{- $headers := include "ashlar.strings" (list . "headers") | fromJsonArray }}
  {{- $expose := include "ashlar.strings" (list . "expose") | fromJsonArray }}
  {{- include "ashlar.reject" (list (print (first $) ".cors") (dict
    "want at most 100 rules" (ge $i 100)
    "a rule needs origins and methods" (not (and $origins $methods))
    "the methods are GET, PUT, POST, DELETE and HEAD" (without $methods "GET" "PUT" "POST" "DELETE" "HEAD")
    "an origin or header may have one *" (concat $origins $headers | join "\n" | regexMatch `\*.*\*`)
    "expose cannot have a *" (join "" $expose | contains "*")
    "want each header as an item of a list, without spaces, commas and colons" (concat $headers $expose | join "" | regexMatch "[ ,:]")
  )) }}
{{- end }}
{{- end }}

{{- define "ashlar.provision.website" -}}
{{- $at := print (first .) ".website" }}
{{- range include "ashlar.tables" (list (index . 1) "website") | fromJsonArray }}
  {{- $all := include "ashlar.tables" (list . "redirect-all") | fromJsonArray }}
  {{- $redirects := include "ashlar.tables" (list . "redirects") | fromJsonArray }}
  {{- include "ashlar.reject" (list $at (dict
    "redirect-all excludes the other keys: remove them" (and $all (or (pick . "index" "error") $redirects))
    "want redirect-all, or an index without a slash" (and . (not $all) (not (regexMatch "^[^/]+$" (get . "index"))))
    "error is empty: name an object" (and (hasKey . "error") (not .error))
    "want at most 50 redirects" (gt (len $redirects) 50)
  )) }}
  {{- range $all }}
    {{- include "ashlar.reject" (list $at (dict "redirect-all needs a host" (not .host))) }}
  {{- end }}
  {{- range concat $all $redirects }}
    {{- include "ashlar.reject" (list $at (dict
      "a redirect needs protocol, host, prefix, key or status" (not (omit . "if-prefix" "if-status"))
      "a redirect has either key or prefix" (and (hasKey . "key") (hasKey . "prefix"))
      "want the protocol http or https" (and .protocol (not (has .protocol (list "http" "https"))))
      "want a host's name or address, not a URL" (regexMatch `[^\w.:\[\]-]` (get . "host"))
      "want an if-status from 400 to 599" (and (get . "if-status") (not (regexMatch `^\+?0*[45]\d\d$` (get . "if-status" | replace "_" ""))))
      "want a status from 301 to 399" (and .status (not (regexMatch `^\+?0*3(0[1-9]|[1-9]\d)$` (get . "status" | replace "_" ""))))
    )) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Arguments: a place, and a date of a lifecycle rule or "". */}}
{{- define "ashlar.provision.date" -}}
{{- with last . }}
  {{- include "ashlar.reject" (list (first $) (dict
    "want a date such as 2035-01-31, at midnight UTC" (or (toDate "2006-01-02" (trunc 10 .)).IsZero (regexMatch `[T ].*[1-9].*Z$` .))
  )) }}
{{- end }}
{{- end }}

{{- define "ashlar.provision.lifecycle" -}}
{{- $at := print (first .) ".lifecycle" }}
{{- $rules := include "ashlar.tables" (list (index . 1) "lifecycle") | fromJsonArray }}
{{- include "ashlar.provision.ruleIDs" (list $at $rules 1000) }}
{{- range $rule := $rules }}
  {{- $days := get . "expire-days" }}
  {{- $date := get . "expire-date" | replace "never" "" }}
  {{- $markers := get . "expire-delete-markers" }}
  {{- $abort := get . "abort-uploads-days" }}
  {{- $deletes := or $days $date (get . "expire-noncurrent-days") (get . "keep-noncurrent") }}
  {{- $larger := get . "larger-than" }}
  {{- $smaller := get . "smaller-than" }}
  {{- $sameUnit := eq (regexFind "[KMGT].*" $larger) (regexFind "[KMGT].*" $smaller) }}
  {{- $lower := regexReplaceAll "[ _KMGTiB]" $larger "" | float64 }}
  {{- $upper := regexReplaceAll "[ _KMGTiB]" $smaller "" | float64 }}
  {{- include "ashlar.reject" (list $at (dict
    "a rule needs an action, such as expire-days" (not (or $deletes $markers $abort .transitions))
    "a rule has only one of expire-days, expire-date and expire-delete-markers" (or (and $date (or $days $markers)) (and $days (include "ashlar.on" $markers)))
    "prefix is empty, so it selects all objects: give it a value, or delete it if that is meant" (and $deletes (hasKey . "prefix") (not .prefix))
    "tags is empty, so it selects all objects: give it a value, or delete it if that is meant" (and $deletes (hasKey . "tags") (not .tags))
    "want a prefix of at most 1024 bytes" (gt (len (get . "prefix")) 1024)
    "expire-delete-markers excludes tags: use two rules" (and .tags (include "ashlar.on" $markers))
    "abort-uploads-days excludes tags and sizes: use two rules" (and $abort (or .tags $larger $smaller))
    "want a keep-noncurrent of at most 100" (gt (get . "keep-noncurrent" | float64) 100.0)
    "smaller-than must exceed 0 and larger-than" (and $smaller (or (eq $smaller "0") (and $larger $sameUnit (ge $lower $upper))))
  )) }}
  {{- include "ashlar.provision.date" (list $at $date) }}
  {{- include "ashlar.provision.tags" (list $at .) }}
  {{- $classes := dict }}
  {{- range include "ashlar.tables" (list . "transitions") | fromJsonArray }}
    {{- $on := get . "date" | replace "never" "" }}
    {{- $noncurrent := include "ashlar.on" .noncurrent }}
    {{- $expiry := empty $noncurrent | ternary $days (get $rule "expire-noncurrent-days") }}
    {{- $after := get . "days" | replace "_" "" | float64 }}
    {{- $class := printf "%s/%s" $noncurrent (get . "class") }}
    {{- include "ashlar.reject" (list (print $at ".transitions") (dict
      "a transition needs either days or a date" (eq (empty .days) (empty $on))
      "days must not be negative" (lt $after 0.0)
      "a rule cannot mix days and dates" (or (and $on $expiry) (and .days $date (not $noncurrent)))
      "the expiration must be later than the transition" (and $expiry (le (float64 $expiry) $after))
      "want a keep-noncurrent of at most 100" (and $noncurrent (gt (get . "keep-noncurrent" | float64) 100.0))
      "each transition needs another class" (hasKey $classes $class)
    )) }}
    {{- include "ashlar.provision.date" (list (print $at ".transitions") $on) }}
    {{- $_ := set $classes $class true }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "ashlar.provision.notifications" -}}
{{- $at := print (first .) ".notifications" }}
{{- $rules := include "ashlar.tables" (list (index . 1) "notifications") | fromJsonArray }}
{{- include "ashlar.provision.ruleIDs" (list $at $rules 100) }}
{{- $known := `s3:(Object(Created|Removed|Tagging|Acl|Accessed)|LifecycleExpiration):(\*|\w+)` }}
{{- range $rules }}
  {{- $events := include "ashlar.strings" (list . "events") | fromJsonArray }}
  {{- include "ashlar.reject" (list $at (dict
    "want a target such as arn:ashlar:sqs::NAME:webhook" (not (regexMatch "^arn(:.*){5}" (get . "target")))
    "want events such as s3:ObjectCreated:*" (not (regexMatch (printf `^((%s)\n)+$` $known) (print (join "\n" $events) "\n")))
  )) }}
{{- end }}
{{- end }}

{{- define "ashlar.provision.replication" -}}
{{- $at := print (first .) ".replication" }}
{{- $rules := include "ashlar.tables" (list (index . 1) "replication") | fromJsonArray }}
{{- include "ashlar.provision.ruleIDs" (list $at $rules 100) }}
{{- $role := "" }}
{{- $priorities := dict }}
{{- range $rules }}
  {{- $role = $role | default (get . "role") }}
  {{- $priority := list .priority .destination | toJson }}
  {{- include "ashlar.reject" (list $at (dict
    "want the destination as arn:aws:s3:TARGET::BUCKET" (not (hasPrefix "arn:" (get . "destination")))
    "all rules share one role: name the same" (and .role (ne (get . "role") $role))
    "each rule for a destination needs another priority" (and .priority (hasKey $priorities $priority))
    "delete markers have no tags: remove tags or delete-markers" (and .tags (include "ashlar.on" (get . "delete-markers")))
    "want a prefix of at most 1024 bytes" (gt (len (get . "prefix")) 1024)
  )) }}
  {{- $_ := set $priorities $priority true }}
{{- end }}
{{- end }}
