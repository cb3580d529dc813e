{{/*
(list $ VALUE_NAME QUESTION): the user's probe as JSON. `zebu health` replaces Bitnami's script, and curl asking the admin
port for a sign of life, so that such a probe works in both images.
*/}}
{{- define "zebu.customProbe" -}}
{{- $root := first . }}
{{- $probe := include "zebu.render" (list $root (get $root.Values (index . 1))) | fromYaml }}
{{- $command := ($probe.exec).command | default list | join " " }}
{{- if regexMatch `/opt/bitnami/scripts/zookeeper/healthcheck\.sh|\bcurl\b.*//(localhost|127\.0\.0\.1):\d+/(commands/(ruok|srvr|stat|mntr|monitor)|livez|readyz|startupz)` $command }}
  {{- $_ := set $probe.exec "command" (list "zebu" "health" (last .) (printf "127.0.0.1:%v" $root.Values.containerPorts.client)) }}
{{- end }}
{{- if $probe }}{{ toJson $probe }}{{ end }}
{{- end }}

{{/* Not empty if the kubelet must reach the admin port, which it does from outside the pod. */}}
{{- define "zebu.probesAdminPort" -}}
{{- $chosen := include "zebu.chosenSettings" . | fromJson }}
{{- $ports := list "http-admin" (get $chosen "admin.serverPort" | default .Values.containerPorts.adminServer | default 8080 | toString) }}
{{- range list "customStartupProbe" "customReadinessProbe" "customLivenessProbe" }}
  {{- $probe := include "zebu.render" (list $ (get $.Values .)) | fromYaml }}
  {{- if has (toString ($probe.httpGet | default $probe.tcpSocket).port) $ports }}true{{ end }}
{{- end }}
{{- end }}
