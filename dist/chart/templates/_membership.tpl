{{/* Not empty unless the chart is only rendered. Even an empty list is an object. */}}
{{- define "zebu.seesCluster" -}}
{{ if lookup "apps/v1" "StatefulSet" (include "zebu.namespace" .) "" }}true{{ end }}
{{- end }}

{{/* jobs or pods. Only Helm runs hooks before and after an upgrade; kubectl applies everything at once. */}}
{{- define "zebu.membership" -}}
{{ if .Values.membership }}{{ .Values.membership }}{{ else if include "zebu.seesCluster" . }}jobs{{ else }}pods{{ end }}
{{- end }}

{{/* Not empty if each pod checks the list of members before its server starts. */}}
{{- define "zebu.podsEnter" -}}
{{ if and (not .Values.zooServers) (eq (include "zebu.membership" .) "pods") }}true{{ end }}
{{- end }}

{{/* Not empty if the pods also join and leave by themselves. */}}
{{- define "zebu.podsAttend" -}}
{{ if and (include "zebu.reconfigures" .) (include "zebu.podsEnter" .) }}true{{ end }}
{{- end }}

{{/* The port at which other pods reach a server, and the options for its TLS. */}}
{{- define "zebu.remote" -}}
{{- $remote := dict "port" .Values.containerPorts.client "options" list }}
{{- if .Values.service.disableBaseClientPort }}
  {{- $options := list }}
  {{- range $kind, $store := include "zebu.stores" (list . "client") | fromYaml }}
    {{- $options = append $options (printf "--%s-store=%s" $kind $store.location) }}
    {{- with $store.passwordPath }}{{ $options = append $options (printf "--%s-store-password-file=%s" $kind .) }}{{ end }}
  {{- end }}
  {{- $remote = dict "port" .Values.containerPorts.tls "options" $options }}
{{- end }}
{{- toJson $remote }}
{{- end }}

{{- define "zebu.superuserFile" -}}
{{ empty (include "zebu.definesSuperuser" .) | ternary "/etc/zebu/chart/superuser" "/conf/superuser" }}
{{- end }}

{{/* The arguments of `zebu pod attend` and `zebu pod leave`. */}}
{{- define "zebu.memberArguments" -}}
- /etc/zebu/chart/zoo.cfg
- --port={{ .Values.containerPorts.client }}
- --account=/etc/zebu/account
- --auth-file={{ include "zebu.superuserFile" . }}
{{- if include "zebu.hasUsers" . }}
- --jaas=/conf/jaas.conf
{{- end }}
{{- end }}

{{/* The last init container. Nothing in the pod depends on replicaCount, so the other pods keep running when it changes. */}}
{{- define "zebu.enter" -}}
{{- $remote := include "zebu.remote" . | fromJson -}}
- name: enter
  {{- include "zebu.container" . | nindent 2 }}
  args:
    - pod
    - enter
    - /etc/zebu/chart/zoo.cfg
    - /conf/zoo.cfg
    - --pod=$(POD)
    - --data=/bitnami/zookeeper/data
    - --port={{ $remote.port }}
    {{- range $remote.options }}
    - {{ quote . }}
    {{- end }}
    {{- if include "zebu.hasUsers" . }}
    - --jaas=/conf/jaas.conf
    {{- end }}
    {{- if not (include "zebu.reconfigures" .) }}
    - --fixed
    {{- else }}
    - --account=/etc/zebu/account
    {{- end }}
    {{- if eq .Values.podManagementPolicy "Parallel" }}
    - --together
    {{- end }}
  env:
    - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  resources: {{ include "zebu.resources" . }}
  volumeMounts:
    - {name: data, mountPath: /bitnami/zookeeper}
    - {name: zebu-chart, mountPath: /etc/zebu/chart}
    - {name: zebu-conf, mountPath: /conf}
    {{- if include "zebu.podsAttend" . }}
    - {name: zebu-account, mountPath: /etc/zebu/account}
    {{- end }}
    {{- include "zebu.mounts" . | nindent 4 }}
{{- end }}

{{- define "zebu.attend" -}}
- name: members
  {{- include "zebu.container" . | nindent 2 }}
  args:
    - pod
    - attend
    {{- include "zebu.memberArguments" . | nindent 4 }}
  resources: {{ include "zebu.helperResources" (list . "5m" "16Mi") }}
  volumeMounts:
    - {name: zebu-chart, mountPath: /etc/zebu/chart}
    - {name: zebu-conf, mountPath: /conf, readOnly: true}
    - {name: zebu-account, mountPath: /etc/zebu/account}
{{- end }}

{{- define "zebu.accountVolume" -}}
- name: zebu-account
  projected:
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
      - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
{{- end }}
