{{/* The settings that the user has chosen: `config`, and the variables of Bitnami's image. */}}
{{- define "zebu.chosenSettings" -}}
{{- $all := dict }}
{{- $table := .Files.Get "variables.yaml" | fromYaml }}
{{- range include "zebu.render" (list . .Values.extraEnvVars) | fromYamlArray }}
  {{- $isText := and (hasKey . "value") (not (contains "$(" (toString .value))) (not (hasSuffix "_FILE" .name)) }}
  {{- $isYes := has (toString .value | lower) (list "yes" "true" "1") }}
  {{- $isNo := has (toString .value | lower) (list "no" "false" "0" "") }}
  {{- if and $isText (hasPrefix "ZOO_CFG_" .name) (ne .name "ZOO_CFG_EXTRA") }}
    {{- $_ := set $all (trimPrefix "ZOO_CFG_" .name | replace "_" ".") .value }}
  {{- else if and $isText (hasKey $table.settings .name) }}
    {{- $_ := set $all (get $table.settings .name) .value }}
  {{- else if and $isText (hasKey $table.switches .name) (or $isYes $isNo) }}
    {{- $_ := set $all (get $table.switches .name) $isYes }}
  {{- else if and $isText (eq .name "ZOO_LOG_LEVEL") }}
    {{- $_ := set $all "log.level" (include "zebu.logLevel" .value) }}
  {{- else if and $isText (hasKey $table.protections .name) (or $isYes $isNo) }}
    {{- $side := get $table.protections .name | splitList "." }}
    {{- if ne $isYes (index (dict "auth" (include "zebu.auth" $ | fromJson) "tls" $.Values.tls) (first $side) (last $side) "enabled" | default false) }}
      {{- fail (printf "extraEnvVars: %s may protect the ensemble, and differs from %s.enabled. Use that value" .name (join "." $side)) }}
    {{- end }}
  {{- else if and $isText (eq .name "ALLOW_ANONYMOUS_LOGIN") }}
    {{- if not (or $isYes (include "zebu.hasUsers" $)) }}
      {{- fail "extraEnvVars: ALLOW_ANONYMOUS_LOGIN may protect the ensemble only with logins. Set auth.client.enabled" }}
    {{- end }}
  {{- else if and (include "zebu.isOfAnImage" .name) (not (has .name $table.ignored)) }}
    {{- fail (printf "extraEnvVars: %s is not understood, and may protect the ensemble. Use the chart's value for it, or put its setting into `config`" .name) }}
  {{- end }}
{{- end }}
{{- if get $all "admin.enableServer" }}{{ $all = merge $all (dict "admin.serverAddress" "0.0.0.0") }}{{ end }}
{{- range $key, $value := .Values.config | default dict }}{{ $_ := set $all $key $value }}{{ end }}
{{- /* Volumes, probes and `zebu pod` rely on these. */}}
{{- $fixed := `(zookeeper\.)?(server\.\d+|dataDir|dataLogDir|clientPort|dynamicConfigFile|ownId)=` }}
{{- $flags := print .Values.jvmFlags (toJson .Values.extraEnvVars) }}
{{- range $key, $_ := $all }}{{ $flags = printf "%s -D%s=" $flags $key }}{{ end }}
{{- with regexFind (print "-D" $fixed) $flags }}
  {{- fail (printf "the chart sets %s itself. Remove it from extraEnvVars, jvmFlags and config; persistence, dataLogDir, containerPorts and zooServers are the values for such settings" (trimPrefix "-D" . | trimSuffix "=")) }}
{{- end }}
{{- /* YAML reads yes and no as booleans. These settings know only the words, and take any other for their default. */}}
{{- range $key, $value := $all }}
  {{- if and (kindIs "bool" $value) (has (trimPrefix "zookeeper." $key) (list "skipACL" "forceSync" "leaderServes")) }}
    {{- $_ := set $all $key (ternary "yes" "no" $value) }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* NAME: not empty if only the entry point of an image would read this variable. The chart's pods run none. */}}
{{- define "zebu.isOfAnImage" -}}
{{ if regexMatch `^(ZOO_|ZOOKEEPER_|ALLOW_ANONYMOUS_LOGIN|JVMFLAGS_FILE$)` . }}true{{ end }}
{{- end }}

{{- define "zebu.logLevel" -}}
{{ . | default "off" | lower | replace "all" "trace" | replace "fatal" "error" }}
{{- end }}

{{/* All text in which the user may have set a key. */}}
{{- define "zebu.chosenText" -}}
{{ include "zebu.chosenSettings" . }} {{ .Values.jvmFlags }} {{ toJson .Values.extraEnvVars }}
{{- end }}

{{/* Not empty if the chart defines the superuser. It must not replace the user's, who may hide in flags from a secret. */}}
{{- define "zebu.definesSuperuser" -}}
{{ if not (regexMatch `DigestAuthenticationProvider|(JVMFLAGS|_OPTS|_OPTIONS)","valueFrom` (include "zebu.chosenText" .)) }}true{{ end }}
{{- end }}

{{- define "zebu.hasSuperuser" -}}
{{ if or (include "zebu.definesSuperuser" .) (.Values.auth.superuser).existingSecret }}true{{ end }}
{{- end }}

{{/* Not empty if the members change with reconfig, which skipACL would open to every client. */}}
{{- define "zebu.reconfigures" -}}
{{- $text := regexReplaceAll `skipACL\W+no\b` (include "zebu.chosenText" .) "" }}
{{- $isOff := regexMatch `skipACL|(JVMFLAGS|_OPTS|_OPTIONS)","valueFrom|reconfigEnabled\W+(?i:false|no)` $text }}
{{- if and (include "zebu.hasSuperuser" .) (not $isOff) (not .Values.zooServers) }}true{{ end }}
{{- end }}

{{/* The server.N lines. They have no client ports, because a running ensemble keeps its list, and would keep them open. */}}
{{- define "zebu.members" -}}
{{- $lines := list }}
{{- range $index, $server := regexSplit `[\s,;]+` (tpl (.Values.zooServers | default "") .) -1 | compact }}
  {{- $parts := append (splitList "::" $server) (add1 $index) }}
  {{- $lines = append $lines (printf "server.%v=%s" (index $parts 1) (first $parts)) }}
{{- else }}
  {{- $ports := .Values.containerPorts }}
  {{- range until (int .Values.replicaCount) }}
    {{- $host := printf "%s-%d.%s" (include "zebu.fullname" $) . (include "zebu.domain" $) }}
    {{- $lines = append $lines (printf "server.%d=%s:%v:%v" (add . $.Values.minServerId) $host $ports.follower $ports.election) }}
  {{- end }}
{{- end }}
{{- join "\n" $lines }}
{{- end }}

{{/* (list $ "client" or "quorum"): the paths of the stores, and of their passwords if they have any. */}}
{{- define "zebu.stores" -}}
{{- $side := last . }}
{{- $tls := get (first .).Values.tls $side }}
{{- $folder := print "/etc/zebu/tls-" $side }}
{{- $isJava := and $tls.existingSecret (or $tls.existingSecretKeystoreKey $tls.keystorePassword $tls.passwordsSecretName) }}
{{- $name := include "zebu.secretName" (list (first .) $tls.existingSecret (print $side "-crt")) }}
{{- with include "zebu.storedSecret" (list (first .) $name) | fromJson }}
  {{- $isJava = not (and (hasKey . "tls.key") (hasKey . "ca.crt")) }}
  {{- if and $isJava (not (hasKey . ($tls.existingSecretKeystoreKey | default "zookeeper.keystore.jks"))) }}
    {{- fail (printf "tls.%s: the secret %s needs tls.key, tls.crt and ca.crt, or Java key stores" $side $name) }}
  {{- end }}
{{- end }}
{{- range $kind := list "key" "trust" }}
{{ $kind }}:
  {{- if $isJava }}
  location: {{ $folder }}/{{ get $tls (printf "existingSecret%sstoreKey" (title $kind)) | default (printf "zookeeper.%sstore.jks" $kind) }}
  {{- if or $tls.passwordsSecretName (get $tls (print $kind "storePassword")) }}
  passwordPath: {{ $folder }}-passwords/{{ and $tls.passwordsSecretName (get $tls (printf "passwordsSecret%sstoreKey" (title $kind))) | default (print $kind "store-password") }}
  {{- end }}
  {{- else }}
  location: {{ $folder }}{{ if eq $kind "trust" }}/ca.crt{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "zebu.ownSettings" -}}
{{- $values := .Values }}
{{- $chosen := include "zebu.chosenText" . }}
{{- $auth := include "zebu.auth" . | fromJson }}
{{- pick $values "tickTime" "initLimit" "syncLimit" "preAllocSize" "snapCount" "maxClientCnxns" "maxSessionTimeout" | toYaml }}
dataDir: /bitnami/zookeeper/data
{{- with $values.dataLogDir }}
dataLogDir: {{ quote . }}
{{- end }}
clientPort: {{ $values.containerPorts.client }}
{{- if $values.service.disableBaseClientPort }}
clientPortAddress: 127.0.0.1
{{- end }}
{{- $adminAddress := empty (include "zebu.probesAdminPort" .) | ternary "127.0.0.1" "0.0.0.0" }}
{{- range $key, $value := dict "admin.serverAddress" $adminAddress "admin.serverPort" $values.containerPorts.adminServer }}
{{- if not (contains $key $chosen) }}
{{ $key }}: {{ $value | default 8080 }}
{{- end }}
{{- end }}
{{- if not (contains "console.hostNames" $chosen) }}
console.hostNames: {{ include "zebu.hostNames" . | quote }}
{{- end }}
{{- with $values.fourlwCommandsWhitelist }}
4lw.commands.whitelist: {{ quote . }}
{{- end }}
autopurge.snapRetainCount: {{ $values.autopurge.snapRetainCount }}
autopurge.purgeInterval: {{ $values.autopurge.purgeInterval }}
log.level: {{ include "zebu.logLevel" $values.logLevel | quote }}
quorumListenOnAllIPs: {{ $values.listenOnAllIPs }}
standaloneEnabled: false
reconfigEnabled: {{ include "zebu.reconfigures" . | default false }}
{{- if $values.metrics.enabled }}
metricsProvider.className: org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpPort: {{ include "zebu.metricsPort" . }}
{{- end }}
{{- if or $auth.client.enabled $auth.quorum.enabled }}
java.security.auth.login.config: /conf/jaas.conf
{{- end }}
{{- if $auth.client.enabled }}
authProvider.1: org.apache.zookeeper.server.auth.SASLAuthenticationProvider
{{- end }}
{{- if $auth.client.teams }}
acl.inherit: true
{{- end }}
{{- if $auth.requireLogin }}
digest.checkPasswords: true
enforce.auth.enabled: true
enforce.auth.schemes: digest,sasl
{{- end }}
{{- if $auth.quorum.enabled }}
quorum.auth.enableSasl: true
quorum.auth.learnerRequireSasl: true
quorum.auth.serverRequireSasl: true
{{- end }}
{{- if $values.tls.client.enabled }}
secureClientPort: {{ $values.containerPorts.tls }}
{{- end }}
{{- if $values.tls.quorum.enabled }}
sslQuorum: true
{{- end }}
{{- range $side, $prefix := dict "client" "ssl" "quorum" "ssl.quorum" }}
{{- if (get $values.tls $side).enabled }}
{{ $prefix }}.clientAuth: {{ (get $values.tls $side).auth }}
{{- range $kind, $store := include "zebu.stores" (list $ $side) | fromYaml }}
{{- range $key, $path := $store }}
{{ $prefix }}.{{ $kind }}Store.{{ $key }}: {{ $path }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* zoo.cfg without the members. JSON prints large numbers without an exponent. */}}
{{- define "zebu.settings" -}}
{{- $all := include "zebu.ownSettings" . | fromYaml }}
{{- range $key, $value := include "zebu.chosenSettings" . | fromJson }}{{ $_ := set $all $key $value }}{{ end }}
{{- range $key, $value := $all }}
{{ $key }}={{ kindIs "string" $value | ternary $value (toJson $value) | replace `\` `\\` | replace "\n" `\n` | replace "\r" `\r` }}
{{- end }}
{{- end }}

{{- define "zebu.metricsPort" -}}
{{ .Values.metrics.containerPort | default .Values.containerPorts.metrics }}
{{- end }}
