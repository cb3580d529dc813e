{{- /* A pod that stops must know whether it will come back. */}}
{{- if include "zebu.podsAttend" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "zebu.metadata" (dict "root" .) }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ include "zebu.fullname" . | quote }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "zebu.metadata" (dict "root" .) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "zebu.fullname" . | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "zebu.serviceAccount" . | quote }}, namespace: {{ include "zebu.namespace" . | quote }}}
{{- end }}
