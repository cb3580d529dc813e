{{- $values := .Values }}
{{- $name := include "zebu.fullname" . }}
{{- $client := (include "zebu.auth" . | fromJson).client }}

{{- /* How the jobs connect, and the secrets that they need for it. */}}
{{- $secrets := dict }}
{{- $remote := include "zebu.remote" . | fromJson }}
{{- $options := $remote.options }}
{{- if $values.service.disableBaseClientPort }}{{ $secrets = include "zebu.tlsSecrets" (list . "client") | fromYaml }}{{ end }}
{{- with and $client.enabled $client }}
  {{- if has .clientUser (regexSplit "[,; ]" .serverUsers -1) }}
    {{- $_ := set $secrets "client-auth" (include "zebu.secretName" (list $ .existingSecret "client-auth")) }}
    {{- $options = concat $options (list (print "--user=" .clientUser) "--password-file=/etc/zebu/client-auth/client-password") }}
  {{- end }}
{{- end }}
{{- $servers := list }}
{{- range until (int $values.replicaCount) }}
  {{- $servers = append $servers (printf "%s-%d.%s:%v" $name . (include "zebu.domain" $) $remote.port) }}
{{- end }}

{{- $jobs := dict }}
{{- if and (include "zebu.reconfigures" .) (eq (include "zebu.membership" .) "jobs") }}
  {{- $_ := set $secrets "superuser" (include "zebu.secretName" (list . ($values.auth.superuser).existingSecret "superuser")) }}
  {{- $arguments := append (include "zebu.members" . | splitList "\n") "--auth-file=/etc/zebu/superuser/superuser" }}
  {{- $_ = set $jobs "shrink" (dict "hook" "pre-upgrade,pre-rollback" "arguments" (append $arguments "--previous=/etc/zebu/chart/zoo.cfg")) }}
  {{- $_ = set $jobs "grow" (dict "hook" "post-upgrade,post-rollback" "arguments" $arguments) }}
{{- end }}
{{- /* Without Helm, this job also runs in an upgrade. It must wait until the clients have their passwords. */}}
{{- $isHeldBack := and (not $values.auth.client.enabled) (contains "enforce.auth.enabled=false" (include "zebu.settings" .)) }}
{{- if and $client.enabled (not $isHeldBack) }}
  {{- $arguments := regexSplit "[,; ]" $client.serverUsers -1 | compact }}
  {{- range regexSplit "[,; ]" ($client.teams | default "") -1 | compact }}
    {{- $arguments = append $arguments (print "--team=" .) }}
  {{- end }}
  {{- if include "zebu.checksPasswords" . }}
    {{- $_ := set $secrets "client-auth" (include "zebu.secretName" (list . $client.existingSecret "client-auth")) }}
    {{- $arguments = append $arguments "--passwords=/etc/zebu/client-auth/server-password" }}
    {{- with regexFind `digestAlg\W+[\w-]+` (include "zebu.chosenText" .) }}
      {{- $arguments = append $arguments (regexReplaceAll `digestAlg\W+` . "--digest-algorithm=") }}
    {{- end }}
  {{- end }}
  {{- $_ := set $jobs "protect" (dict "hook" "post-install" "arguments" $arguments) }}
{{- end }}

{{- $seesCluster := include "zebu.seesCluster" . }}
{{- $account := include "zebu.serviceAccount" . }}
{{- $lacksAccount := and $seesCluster $values.serviceAccount.create (not (lookup "v1" "ServiceAccount" (include "zebu.namespace" .) $account)) }}
{{- range $step, $job := $jobs }}
{{- $hook := dict "helm.sh/hook" $job.hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed" }}
{{- $arguments := concat (list "pod" $step) $job.arguments (list "--" "-s" (join "," $servers)) $options }}
{{- /* Before an upgrade, the account and the secrets that it brings do not exist yet. */}}
{{- $isEarly := eq $step "shrink" }}
{{- $pod := dict "root" $ "step" $step "arguments" $arguments "secrets" $secrets "isEarly" $isEarly "account" (and $isEarly $lacksAccount | empty | ternary $account "default") }}
{{- $template := include "zebu.jobPod" $pod }}
{{- /* For kubectl, a hook is an ordinary Job, which stays and cannot change. So another template gets another name. */}}
{{- $jobName := empty $seesCluster | ternary (printf "%s-%s-%s" (trunc 46 $name) $step (sha256sum $template | trunc 8)) (print (trunc 55 $name) "-" $step) }}
---
apiVersion: batch/v1
kind: Job
{{ include "zebu.metadata" (dict "root" $ "name" $jobName "component" "job" "annotations" $hook) }}
spec:
  backoffLimit: {{ eq $step "protect" | ternary 6 0 }}
  template:
    {{- $template | nindent 4 }}
{{- end }}
