{{- $metrics := .Values.metrics }}
{{- if $metrics.enabled }}
{{- $services := dict "zookeeper" "-metrics" }}
{{- if (.Values.backup).enabled }}{{ $_ := set $services "backup" "-backup" }}{{ end }}
{{- range $component, $suffix := $services }}
---
apiVersion: v1
kind: Service
{{ include "zebu.metadata" (dict "root" $ "suffix" $suffix "component" "metrics" "annotations" $metrics.service.annotations) }}
spec:
  type: {{ $metrics.service.type }}
  publishNotReadyAddresses: true
  selector: {{ include "zebu.selector" (list $ $component) }}
  ports:
    - {name: http-metrics, port: {{ $metrics.service.port }}, targetPort: metrics}
{{- end }}

{{- with and $metrics.serviceMonitor.enabled $metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "zebu.metadata" (dict "root" $ "component" "metrics" "namespace" .namespace "labels" .additionalLabels) }}
spec:
  {{- include "zebu.fields" (list $ (pick . "jobLabel")) | indent 2 }}
  namespaceSelector:
    matchNames: [{{ include "zebu.namespace" $ | quote }}]
  selector:
    matchLabels: {{ include "zebu.merge" (list $ .selector (include "zebu.selector" (list $ "metrics"))) }}
  endpoints:
    - port: http-metrics
      path: /metrics
      {{- include "zebu.fields" (list $ (pick . "interval" "scrapeTimeout" "relabelings" "metricRelabelings" "honorLabels" "scheme" "tlsConfig")) | indent 6 }}
{{- end }}

{{- with and $metrics.prometheusRule.enabled $metrics.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "zebu.metadata" (dict "root" $ "component" "metrics" "namespace" .namespace "labels" .additionalLabels) }}
spec:
  {{- with .rules }}
  groups:
    - name: {{ include "zebu.fullname" $ }}
      rules: {{- toYaml . | nindent 8 }}
  {{- else }}
  {{- $.Files.Get "alerts.yml" | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
