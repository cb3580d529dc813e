{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled }}
{{- $ports := .Values.containerPorts }}
{{- $release := printf "{podSelector: {matchLabels: %s}}" (include "zebu.selector" (list . "")) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "zebu.metadata" (dict "root" .) }}
spec:
  podSelector:
    matchLabels: {{ include "zebu.selector" (list . "") }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: {{ $ports.follower }}}, {port: {{ $ports.election }}}]
      from: [{{ $release }}]
    - ports:
        {{- if not .Values.service.disableBaseClientPort }}
        - port: {{ $ports.client }}
        {{- end }}
        {{- if .Values.tls.client.enabled }}
        - port: {{ $ports.tls }}
        {{- end }}
        {{- if .Values.metrics.enabled }}
        - port: {{ include "zebu.metricsPort" . }}
        {{- end }}
      {{- if not $policy.allowExternal }}
      from:
        - {{ $release }}
        - podSelector: {matchLabels: { {{- include "zebu.fullname" . }}-client: "true"}}
        {{- if $policy.ingressNSMatchLabels }}
        {{- $peer := dict }}
        {{- range $selector, $labels := dict "namespaceSelector" $policy.ingressNSMatchLabels "podSelector" $policy.ingressNSPodMatchLabels }}
          {{- range $key, $value := $labels }}{{ $peer = merge $peer (dict $selector (dict "matchLabels" (dict $key (toString $value)))) }}{{ end }}
        {{- end }}
        - {{ toJson $peer }}
        {{- end }}
      {{- end }}
    {{- include "zebu.render" (list . $policy.extraIngress) | nindent 4 }}
  egress:
    {{- if $policy.allowExternalEgress }}
    - {}
    {{- else }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - to: [{{ $release }}]
    {{- include "zebu.render" (list . $policy.extraEgress) | nindent 4 }}
    {{- end }}
{{- end }}
