{{- if .Values.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "zebu.metadata" (dict "root" .) }}
spec:
  {{- $older := .Values.podDisruptionBudget | default dict }}
  {{- with .Values.pdb.minAvailable | default $older.minAvailable }}
  minAvailable: {{ . }}
  {{- else }}
  maxUnavailable: {{ get .Values.pdb "maxUnavailable" | toString | default ($older.maxUnavailable | default 1) }}
  {{- end }}
  selector:
    matchLabels: {{ include "zebu.selector" (list . "zookeeper") }}
{{- end }}
