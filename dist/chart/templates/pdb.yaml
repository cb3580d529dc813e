{{- if .Values.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "zebu.metadata" (dict "root" .) }}
spec:
  {{- with .Values.pdb.minAvailable }}
  minAvailable: {{ . }}
  {{- else }}
  maxUnavailable: {{ get .Values.pdb "maxUnavailable" | toString | default 1 }}
  {{- end }}
  selector:
    matchLabels: {{ include "zebu.selector" (list . "zookeeper") }}
{{- end }}
