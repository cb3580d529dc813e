{{- $values := .Values }}
{{- $name := include "zebu.fullname" . }}

{{- /* How the jobs connect, and the secrets that they need for it. */}}
{{- $secrets := dict }}
{{- $port := $values.containerPorts.client }}
{{- $options := list }}
{{- if $values.service.disableBaseClientPort }}
  {{- $secrets = include "zebu.tlsSecrets" (list . "client") | fromYaml }}
  {{- $port = $values.containerPorts.tls }}
  {{- range $kind, $store := include "zebu.stores" (list . "client") | fromYaml }}
    {{- $options = append $options (printf "--%s-store=%s" $kind $store.location) }}
    {{- with $store.passwordPath }}{{ $options = append $options (printf "--%s-store-password-file=%s" $kind .) }}{{ end }}
  {{- end }}
{{- end }}
{{- with and $values.auth.client.enabled $values.auth.client }}
  {{- if has .clientUser (regexSplit "[,; ]" .serverUsers -1) }}
    {{- $_ := set $secrets "client-auth" (include "zebu.secretName" (list $ .existingSecret "client-auth")) }}
    {{- $options = concat $options (list (print "--user=" .clientUser) "--password-file=/etc/zebu/client-auth/client-password") }}
  {{- end }}
{{- end }}
{{- $servers := list }}
{{- range until (int $values.replicaCount) }}
  {{- $servers = append $servers (printf "%s-%d.%s:%v" $name . (include "zebu.domain" $) $port) }}
{{- end }}

{{- $jobs := dict }}
{{- if include "zebu.reconfigures" . }}
  {{- $_ := set $secrets "superuser" (include "zebu.secretName" (list . ($values.auth.superuser).existingSecret "superuser")) }}
  {{- $arguments := append (include "zebu.members" . | splitList "\n") "--auth-file=/etc/zebu/superuser/superuser" }}
  {{- $_ = set $jobs "shrink" (dict "hook" "pre-upgrade,pre-rollback" "arguments" (append $arguments "--previous=/etc/zebu/chart/zoo.cfg")) }}
  {{- $_ = set $jobs "grow" (dict "hook" "post-upgrade,post-rollback" "arguments" $arguments) }}
{{- end }}
{{- if $values.auth.client.enabled }}
  {{- $_ := set $jobs "protect" (dict "hook" "post-install" "arguments" (regexSplit "[,; ]" $values.auth.client.serverUsers -1 | compact)) }}
{{- end }}

{{- range $step, $job := $jobs }}
{{- $hook := dict "helm.sh/hook" $job.hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed" }}
---
apiVersion: batch/v1
kind: Job
{{ include "zebu.metadata" (dict "root" $ "name" (print (trunc 55 $name) "-" $step) "component" "job" "annotations" $hook) }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ include "zebu.labels" (list $ "job" $values.podLabels) }}
      annotations: {{ include "zebu.merge" (list $ $values.jobAnnotations) }}
    spec:
      {{- include "zebu.pod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: {{ $step }}
          {{- include "zebu.container" $ | nindent 10 }}
          args: {{- concat (list "pod" $step) $job.arguments (list "--" "-s" (join "," $servers)) $options | toYaml | nindent 12 }}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {cpu: 500m, memory: 128Mi}}
          volumeMounts:
            - {name: chart, mountPath: /etc/zebu/chart}
            {{- range $folder, $_ := $secrets }}
            - {name: {{ $folder }}, mountPath: /etc/zebu/{{ $folder }}}
            {{- end }}
      volumes:
        - {name: chart, configMap: {name: {{ $name }}-config, optional: true}}
        {{- /* Before an upgrade, the secrets that it brings do not exist yet. */}}
        {{- range $folder, $secret := $secrets }}
        - {name: {{ $folder }}, secret: {secretName: {{ $secret }}, optional: {{ eq $step "shrink" }}}}
        {{- end }}
{{- end }}
