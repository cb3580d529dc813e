apiVersion: v1
kind: ConfigMap
{{ include "zebu.metadata" (dict "root" . "suffix" "-config") }}
data:
  zoo.cfg: |
    {{- include "zebu.settings" . | trim | nindent 4 }}
    {{- include "zebu.members" . | nindent 4 }}
{{- /* A pod of Bitnami's chart that restarts before its turn in the upgrade needs its scripts. */}}
{{- $scripts := lookup "v1" "ConfigMap" (include "zebu.namespace" .) (print (include "zebu.fullname" .) "-scripts") }}
{{- if and (dig "data" "setup.sh" "" $scripts) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $scripts) .Release.Name) }}
---
apiVersion: v1
kind: ConfigMap
{{ include "zebu.metadata" (dict "root" . "suffix" "-scripts") }}
data: {{ toJson $scripts.data }}
{{- end }}
