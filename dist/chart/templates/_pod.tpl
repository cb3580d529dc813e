{{/* What the pods of servers, jobs and the backup have in common. */}}

{{- define "zebu.pod" -}}
{{- $secrets := list }}
{{- range concat ((.Values.global).imagePullSecrets | default list) .Values.image.pullSecrets }}
  {{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)) }}
{{- end -}}
automountServiceAccountToken: {{ .Values.automountServiceAccountToken | default false }}
securityContext: {{ include "zebu.securityContext" (list . "podSecurityContext") }}
{{- $fields := pick .Values "nodeSelector" "tolerations" "priorityClassName" "schedulerName" "hostAliases" "dnsPolicy" "dnsConfig" }}
{{- include "zebu.fields" (list . (set $fields "imagePullSecrets" $secrets)) }}
{{- end }}

{{- define "zebu.container" -}}
{{- $image := .Values.image }}
{{- $name := list ((.Values.global).imageRegistry | default $image.registry) $image.repository | compact | join "/" -}}
image: {{ empty $image.digest | ternary (printf "%s:%v" $name ($image.tag | default .Chart.AppVersion)) (print $name "@" $image.digest) | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
securityContext: {{ include "zebu.securityContext" (list . "containerSecurityContext") }}
terminationMessagePolicy: FallbackToLogsOnError
command: [zebu]
{{- end }}

{{/* (list $ KEY). OpenShift assigns the ids itself. */}}
{{- define "zebu.securityContext" -}}
{{- $context := get (first .).Values (last .) | default dict | deepCopy }}
{{- /* Older charts have one `securityContext` for both. Its defaults must not override the newer keys. */}}
{{- $ofPod := list "fsGroup" "fsGroupChangePolicy" "supplementalGroups" "sysctls" }}
{{- range $key, $value := (first .).Values.securityContext | default dict }}
  {{- $isHere := or (eq $key "enabled") (eq (has $key $ofPod) (eq (last $) "podSecurityContext")) }}
  {{- if and $isHere (not (has (print $key "=" $value) (list "enabled=true" "fsGroup=1001" "runAsUser=1001"))) }}
    {{- $_ := set $context $key $value }}
  {{- end }}
{{- end }}
{{- $context = empty $context.enabled | ternary dict (omit $context "enabled") }}
{{- $adapts := dig "compatibility" "openshift" "adaptSecurityContext" "auto" ((first .).Values.global | default dict) }}
{{- if or (eq $adapts "force") (and (eq $adapts "auto") ((first .).Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
  {{- $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}
{{- end }}
{{- empty $context.seLinuxOptions | ternary (omit $context "seLinuxOptions") $context | toJson }}
{{- end }}

{{- define "zebu.resources" -}}
{{- /* Requests and limits, in millicores and MiB. */}}
{{- $sizes := dict "nano" (list 100 128 150 192) "micro" (list 250 256 375 384) "small" (list 500 512 750 768)
  "medium" (list 500 1024 750 1536) "large" (list 1000 2048 1500 3072) "xlarge" (list 1000 3072 3000 6144)
  "2xlarge" (list 1000 3072 6000 12288) }}
{{- $preset := .Values.resourcesPreset | default "" }}
{{- if or .Values.resources (eq $preset "none") }}
{{- toJson .Values.resources }}
{{- else if $preset }}
{{- $size := get $sizes $preset -}}
{requests: {cpu: {{ index $size 0 }}m, memory: {{ index $size 1 }}Mi}, limits: {cpu: {{ index $size 2 }}m, memory: {{ index $size 3 }}Mi}}
{{- else -}}
{requests: {cpu: 100m, memory: 128Mi}}
{{- end }}
{{- end }}

{{/* Takes the root, and the CPU and memory that the container requests by default. */}}
{{- define "zebu.helperResources" -}}
{{- $default := dict "requests" (dict "cpu" (index . 1) "memory" (index . 2)) "limits" (dict "cpu" "500m" "memory" "128Mi") }}
{{- (first .).Values.helperResources | default $default | toJson }}
{{- end }}

{{/* The images' variables have become settings, so the server must not get them. */}}
{{- define "zebu.env" -}}
{{- $all := list }}
{{- range include "zebu.render" (list . .Values.extraEnvVars) | fromYamlArray }}
  {{- if not (include "zebu.isOfAnImage" .name) }}{{ $all = append $all . }}{{ end }}
{{- end }}
{{- with .Values.jvmFlags }}{{ $all = prepend $all (dict "name" "JVMFLAGS" "value" .) }}{{ end }}
{{- toJson $all }}
{{- end }}

{{/* (list $ SIDE...): the secrets for TLS, by the name of their folder in /etc/zebu. */}}
{{- define "zebu.tlsSecrets" -}}
{{- $root := first . }}
{{- range $side := rest . }}
{{- $tls := get $root.Values.tls $side }}
{{- if $tls.enabled }}
tls-{{ $side }}: {{ include "zebu.secretName" (list $root $tls.existingSecret (print $side "-crt")) }}
{{- if include "zebu.stores" (list $root $side) | contains "passwordPath" }}
tls-{{ $side }}-passwords: {{ include "zebu.secretName" (list $root $tls.passwordsSecretName (print $side "-tls-pass")) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The init container that writes /conf. */}}
{{- define "zebu.prepare" -}}
{{- $auth := include "zebu.auth" . | fromJson -}}
- name: prepare
  {{- include "zebu.container" . | nindent 2 }}
  args:
    - pod
    - prepare
    - /etc/zebu/chart
    - /conf
    {{- if include "zebu.definesSuperuser" . }}
    - --superuser
    {{- end }}
    {{- if $auth.client.enabled }}
    - {{ print "--accept=Server=" $auth.client.serverUsers | quote }}
    - {{ print "--login=Client=" $auth.client.clientUser | quote }}
    {{- end }}
    {{- if $auth.quorum.enabled }}
    - {{ print "--accept=QuorumServer=" $auth.quorum.serverUsers | quote }}
    - {{ print "--login=QuorumLearner=" $auth.quorum.learnerUser | quote }}
    {{- end }}
  resources: {{ include "zebu.resources" . }}
  volumeMounts:
    - {name: zebu-chart, mountPath: /etc/zebu/chart}
    - {name: zebu-conf, mountPath: /conf}
{{- end }}

{{- define "zebu.mounts" -}}
- {name: empty-dir, mountPath: /tmp}
{{- range $name, $_ := include "zebu.tlsSecrets" (list . "client" "quorum") | fromYaml }}
- {name: {{ $name }}, mountPath: /etc/zebu/{{ $name }}}
{{- end }}
{{ include "zebu.render" (list . .Values.extraVolumeMounts) }}
{{- end }}

{{- define "zebu.volumes" -}}
{{- $auth := include "zebu.auth" . | fromJson -}}
- name: zebu-chart
  projected:
    sources:
      - configMap:
          name: {{ include "zebu.fullname" . }}-config
      {{- if include "zebu.hasSuperuser" . }}
      - secret:
          name: {{ include "zebu.secretName" (list . ($auth.superuser).existingSecret "superuser") }}
          items: [{key: superuser, path: superuser}]
          {{- /* Without the secret, each pod draws a password of its own. */}}
          {{- if and (not ($auth.superuser).existingSecret) (eq (include "zebu.membership" .) "pods") }}
          optional: true
          {{- end }}
      {{- end }}
      {{- if $auth.client.enabled }}
      - secret:
          name: {{ include "zebu.secretName" (list . $auth.client.existingSecret "client-auth") }}
          items: [{key: server-password, path: Server}, {key: client-password, path: Client}]
      {{- end }}
      {{- if $auth.quorum.enabled }}
      - secret:
          name: {{ include "zebu.secretName" (list . $auth.quorum.existingSecret "quorum-auth") }}
          items: [{key: quorum-server-password, path: QuorumServer}, {key: quorum-learner-password, path: QuorumLearner}]
      {{- end }}
- {name: zebu-conf, emptyDir: {}}
- {name: empty-dir, emptyDir: {}}
{{- range $name, $secret := include "zebu.tlsSecrets" (list . "client" "quorum") | fromYaml }}
- {name: {{ $name }}, secret: {secretName: {{ $secret }}}}
{{- end }}
{{ include "zebu.render" (list . .Values.extraVolumes) }}
{{- end }}

{{/* Pods restart when this changes. Servers learn of other members through reconfig, if it is on. No passwords: a hash would let them be guessed. */}}
{{- define "zebu.podAnnotations" -}}
{{- $read := list (include "zebu.settings" .) (include "zebu.reconfigures" . | default (include "zebu.members" .)) }}
{{- include "zebu.merge" (list . .Values.podAnnotations (dict "checksum/configuration" (toJson $read | sha256sum))) }}
{{- end }}

{{- define "zebu.affinity" -}}
{{- $term := printf "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: %s}}" (include "zebu.selector" (list . "zookeeper")) }}
{{- range $kind := list "podAffinity" "podAntiAffinity" }}
{{- $preset := get $.Values (print $kind "Preset") }}
{{- if eq $preset "hard" }}
{{ $kind }}: {requiredDuringSchedulingIgnoredDuringExecution: [{{ $term }}]}
{{- else if $preset }}
{{ $kind }}: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ $term }}}]}
{{- end }}
{{- end }}
{{- with .Values.nodeAffinityPreset }}
{{- $term = dict "matchExpressions" (list (dict "key" .key "operator" "In" "values" (toStrings .values))) | toJson }}
{{- if eq .type "hard" }}
nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{{ $term }}]}}
{{- else if .type }}
nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {{ $term }}}]}
{{- end }}
{{- end }}
{{- end }}

{{/* (dict "root" $), with step, arguments, secrets, account, and isEarly if the secrets may be missing. */}}
{{- define "zebu.jobPod" -}}
metadata:
  labels: {{ include "zebu.labels" (list .root "job" .root.Values.podLabels) }}
  annotations: {{ include "zebu.merge" (list .root .root.Values.jobAnnotations) }}
spec:
  {{- include "zebu.pod" .root | nindent 2 }}
  serviceAccountName: {{ .account }}
  restartPolicy: Never
  containers:
    - name: {{ .step }}
      {{- include "zebu.container" .root | nindent 6 }}
      args: {{- toYaml .arguments | nindent 8 }}
      resources: {{ include "zebu.helperResources" (list .root "10m" "32Mi") }}
      volumeMounts:
        - {name: chart, mountPath: /etc/zebu/chart}
        {{- range $folder, $_ := .secrets }}
        - {name: {{ $folder }}, mountPath: /etc/zebu/{{ $folder }}}
        {{- end }}
  volumes:
    - {name: chart, configMap: {name: {{ include "zebu.fullname" .root }}-config, optional: true}}
    {{- range $folder, $secret := .secrets }}
    - {name: {{ $folder }}, secret: {secretName: {{ $secret }}, optional: {{ $.isEarly }}}}
    {{- end }}
{{- end }}
