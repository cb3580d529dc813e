{{- range .Values.extraDeploy }}
---
{{ include "zebu.render" (list $ .) }}
{{- end }}
