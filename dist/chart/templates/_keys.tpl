{{/*
Decides about keys that the chart does not know. A parent chart keeps keys of its own beside ours, and nobody can list
them all. So in a subchart, such a key passes unless it is close to one of ours, or seems to protect the ensemble.
*/}}
{{- define "zebu.checkKeys" -}}
{{- $keys := .Files.Get "keys.yaml" | fromYaml }}
{{- $isSubchart := contains "/charts/" .Template.BasePath }}
{{- range $parent, $ours := $keys.ours }}
  {{- $values := $.Values }}
  {{- range splitList "." $parent | compact }}{{ $values = get $values . | default dict }}{{ end }}
  {{- $isUnused := and (ne $parent ".") (eq (toString $values.enabled) "false") }}
  {{- range $key, $value := $values }}
    {{- $path := print (trimSuffix "." $parent) "." $key }}
    {{- if hasKey $keys.synonyms $path }}
      {{- $meant := $.Values }}
      {{- range get $keys.synonyms $path | splitList "." }}{{ $meant = get ($meant | default dict) . }}{{ end }}
      {{- $isEmpty := and (empty $value) (not (kindIs "bool" $value)) }}
      {{- if not (or $isEmpty (and $isUnused (ne $key "enabled")) (eq (toString $value) (toString $meant))) }}
        {{- fail (printf "%s is unknown. Did you mean %s?" (trimPrefix "." $path) (get $keys.synonyms $path)) }}
      {{- end }}
    {{- else if not (or (has $key $ours) (has $path $keys.parents)) }}
      {{- $name := trimPrefix "." $path }}
      {{- range $ours }}
        {{- /* Such as storageClassName for storageClass. At the top, and under auth and tls, words recur by chance. */}}
        {{- $mayBePart := and $value (not $isUnused) (not (regexMatch `^\.($|auth|tls|metrics$)` $parent)) (ge (min (len $key) (len .)) 6) }}
        {{- $isPart := and $mayBePart (or (hasPrefix . $key) (hasSuffix (lower $key) (lower .))) }}
        {{- if or $isPart (include "zebu.isClose" (list $key .)) }}
          {{- fail (printf "%s is unknown. Did you mean %s?" $name .) }}
        {{- end }}
      {{- end }}
      {{- $words := `auth|tls|ssl|sasl|acl|passw|secret|cert|jaas|kerberos|krb|secur|store|anonym|crypt|login|credential|superuser|networkpolicy|(?-i:^envs?|Env)`}}
      {{- $isProtection := regexMatch (print "(?i)" $words) $name }}
      {{- if and $isProtection (not $isUnused) (not (include "zebu.isOff" (list $key $value))) }}
        {{- fail (printf "%s is not understood, and may protect the ensemble. Use the chart's value for it, or put its setting into `config`" $name) }}
      {{- else if not (or $isSubchart $isProtection) }}
        {{- fail (printf "%s is unknown. values.yaml of the chart has the keys" $name) }}
      {{- else if and (not $isProtection) (not $isUnused) (kindIs "map" $value) }}
        {{- range $inner, $setting := $value }}
          {{- if and (regexMatch (print "(?i)" $words) $inner) (not (include "zebu.isOff" (list $inner $setting))) }}
            {{- fail (printf "%s.%s is not understood, and may protect the ensemble. Use the chart's value for it" $name $inner) }}
          {{- end }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* (list KEY VALUE): not empty if the value asks for no protection. */}}
{{- define "zebu.isOff" -}}
{{- $value := last . }}
{{- if regexMatch `(?i)allow|disable|insecure|skip` (first .) }}
  {{- if eq (toString $value) "true" }}true{{ end }}
{{- else if kindIs "map" $value }}
  {{- $isOff := true }}
  {{- range $key, $inner := $value }}{{ $isOff = and $isOff (include "zebu.isOff" (list $key $inner)) }}{{ end }}
  {{- /* The second pair is that of service.tls in older charts. */}}
  {{- if or $isOff (eq (toString $value.enabled) "false") (eq (toJson (list $value.client_enable $value.quorum_enable)) "[false,false]") }}true{{ end }}
{{- else if not $value }}true
{{- end }}
{{- end }}

{{/* (list WORD WORD): not empty if they have the same letters, or an edit distance of one, or long words of two. */}}
{{- define "zebu.isClose" -}}
{{- $one := regexReplaceAll `[-_]` (lower (first .)) "" | splitList "" }}
{{- $other := lower (last .) | splitList "" }}
{{- $length := max (len $one) (len $other) }}
{{- $allowed := ge $length 8 | ternary 2 1 }}
{{- if le (sub $length (min (len $one) (len $other))) $allowed }}
  {{- $above := until (int (add1 (len $other))) }}
  {{- range $letter := $one }}
    {{- $row := list (add1 (first $above)) }}
    {{- range $index, $theirs := $other }}
      {{- $replaced := add (index $above $index) (eq $letter $theirs | ternary 0 1) }}
      {{- $row = append $row (min $replaced (add1 (last $row)) (add1 (index $above (add1 $index)))) }}
    {{- end }}
    {{- $above = $row }}
  {{- end }}
  {{- if or (le (last $above) $allowed) (deepEqual (sortAlpha $one) (sortAlpha $other)) }}true{{ end }}
{{- end }}
{{- end }}
