{{- $service := .Values.service }}
{{- $numbers := deepCopy $service.ports }}
{{- if and $service.port (eq (toString $numbers.client) "2181") }}{{ $_ := set $numbers "client" $service.port }}{{ end }}
{{- $ports := dict }}
{{- if not $service.disableBaseClientPort }}{{ $_ := set $ports "client" "client" }}{{ end }}
{{- if .Values.tls.client.enabled }}{{ $_ := set $ports "tls" "client-tls" }}{{ end }}
apiVersion: v1
kind: Service
{{ include "zebu.metadata" (dict "root" . "annotations" $service.annotations) }}
spec:
  selector: {{ include "zebu.selector" (list . "zookeeper") }}
  {{- include "zebu.fields" (list . (pick $service "type" "clusterIP" "sessionAffinity" "sessionAffinityConfig")) | indent 2 }}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  {{- if eq $service.type "LoadBalancer" }}
  {{- include "zebu.fields" (list . (pick $service "loadBalancerIP" "loadBalancerSourceRanges")) | indent 2 }}
  {{- end }}
  ports:
    {{- range $key, $name := $ports }}
    - name: tcp-{{ $name }}
      port: {{ get $numbers $key }}
      targetPort: {{ $name }}
      {{- with and (ne $service.type "ClusterIP") (get $service.nodePorts $key) }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- /* Members outside this release may come through this service. */}}
    {{- if .Values.zooServers }}
    - {name: tcp-follower, port: {{ $service.ports.follower }}, targetPort: follower}
    - {name: tcp-election, port: {{ $service.ports.election }}, targetPort: election}
    {{- end }}
    {{- include "zebu.render" (list . $service.extraPorts) | nindent 4 }}
---
apiVersion: v1
kind: Service
{{ include "zebu.metadata" (dict "root" . "name" (include "zebu.headless" .) "annotations" $service.headless.annotations) }}
spec:
  type: ClusterIP
  clusterIP: None
  {{- /* Servers must find each other to become ready. */}}
  publishNotReadyAddresses: true
  selector: {{ include "zebu.selector" (list . "zookeeper") }}
  ports:
    {{- range $key, $name := merge (dict "follower" "follower" "election" "election") $ports }}
    - {name: tcp-{{ $name }}, port: {{ get $numbers $key }}, targetPort: {{ $name }}}
    {{- end }}
