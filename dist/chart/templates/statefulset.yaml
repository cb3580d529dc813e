{{- include "zebu.checkValues" . }}
{{- $live := lookup "apps/v1" "StatefulSet" (include "zebu.namespace" .) (include "zebu.fullname" .) }}
{{- $spec := include "zebu.statefulSetSpec" . }}
{{- $parsed := (fromYaml $spec).spec }}
{{- $pods := toJson $parsed.template | sha256sum }}
{{- if and $live (not .Values.zooServers) }}
  {{- include "zebu.checkMembers" (list . $live) }}
  {{- if and (ne $pods (dig "metadata" "annotations" "zebu/pods" "" $live)) (not .Values.allowQuorumLoss) }}
    {{- include "zebu.checkRollout" (list $live $parsed) }}
  {{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "zebu.metadata" (dict "root" . "labels" (dict "role" "zookeeper") "annotations" (dict "zebu/members" (include "zebu.members" .) "zebu/pods" $pods)) }}
{{- $spec }}

{{- define "zebu.statefulSetSpec" }}
{{- $values := .Values }}
{{- $live := lookup "apps/v1" "StatefulSet" (include "zebu.namespace" .) (include "zebu.fullname" .) }}
{{- $replacesJava := and $live (not (dig "metadata" "annotations" "zebu/members" "" $live)) }}
{{- $isOrdered := eq $values.podManagementPolicy "OrderedReady" }}
{{- $selector := include "zebu.selector" (list . "zookeeper") }}
{{- $local := printf "127.0.0.1:%v" $values.containerPorts.client }}
{{- $drainSeconds := hasKey $values "drainSeconds" | ternary $values.drainSeconds 5 }}
{{- $podsAttend := include "zebu.podsAttend" . }}
{{- $persistence := $values.persistence }}
{{- $volumes := dict "data" $persistence }}
{{- if $values.dataLogDir }}{{ $_ := set $volumes "data-log" $persistence.dataLogDir }}{{ end }}
spec:
  replicas: {{ $values.replicaCount }}
  serviceName: {{ include "zebu.headless" . }}
  {{- pick $values "podManagementPolicy" "revisionHistoryLimit" | toYaml | nindent 2 }}
  {{- /* Older charts have only the type here, and the partition beside it. */}}
  {{- $strategy := kindIs "string" $values.updateStrategy | ternary (dict "type" $values.updateStrategy) $values.updateStrategy | default dict }}
  {{- if and $values.rollingUpdatePartition (ne (toString $strategy.type) "OnDelete") }}
  {{- $strategy = merge (dict "rollingUpdate" (dict "partition" (int $values.rollingUpdatePartition))) $strategy }}
  {{- end }}
  updateStrategy: {{ toJson $strategy }}
  {{- /* Java servers find a new pod only when the caches of DNS and of the JVM have expired. */}}
  minReadySeconds: {{ get $values "minReadySeconds" | toString | default (or $replacesJava $isOrdered | ternary 60 0) }}
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels: {{ include "zebu.labels" (list . "zookeeper" $values.podLabels) }}
      {{- $annotations := empty $podsAttend | ternary dict (dict "kubectl.kubernetes.io/default-container" "zookeeper") }}
      annotations: {{ include "zebu.podAnnotations" . | fromJson | mergeOverwrite $annotations | toJson }}
    spec:
      {{- include "zebu.pod" . | nindent 6 }}
      serviceAccountName: {{ include "zebu.serviceAccount" . }}
      {{- /* Kubernetes copies the name to this old field, where it would outlive a rollback to a chart without an account. */}}
      serviceAccount: {{ include "zebu.serviceAccount" . }}
      enableServiceLinks: {{ $values.enableServiceLinks }}
      {{- /* `zebu pod leave` may take 150 s. */}}
      terminationGracePeriodSeconds: {{ add $drainSeconds 30 (empty $podsAttend | ternary 0 150) }}
      affinity: {{- include "zebu.render" (list . $values.affinity) | default (include "zebu.affinity" . | trim) | default "{}" | nindent 8 }}
      topologySpreadConstraints:
        {{- with $values.topologySpreadConstraints }}
        {{- include "zebu.render" (list $ .) | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $selector }}
        {{- end }}
      initContainers:
        {{- include "zebu.prepare" . | nindent 8 }}
        {{- include "zebu.render" (list . $values.initContainers) | nindent 8 }}
        {{- if include "zebu.podsEnter" . }}
        {{- include "zebu.enter" . | nindent 8 }}
        {{- end }}
      containers:
        - name: zookeeper
          {{- include "zebu.container" . | nindent 10 }}
          args: [serve, -D, ownId=hostname+{{ int $values.minServerId }}, /conf/zoo.cfg]
          env: {{ include "zebu.env" . }}
          resources: {{ include "zebu.resources" . }}
          ports:
            {{- if not $values.service.disableBaseClientPort }}
            - {name: client, containerPort: {{ $values.containerPorts.client }}}
            {{- end }}
            {{- if $values.tls.client.enabled }}
            - {name: client-tls, containerPort: {{ $values.containerPorts.tls }}}
            {{- end }}
            - {name: follower, containerPort: {{ $values.containerPorts.follower }}}
            - {name: election, containerPort: {{ $values.containerPorts.election }}}
            - {name: http-admin, containerPort: {{ get (include "zebu.chosenSettings" . | fromJson) "admin.serverPort" | default $values.containerPorts.adminServer | default 8080 }}}
            {{- if $values.metrics.enabled }}
            - {name: metrics, containerPort: {{ include "zebu.metricsPort" . }}}
            {{- end }}
          {{- /* With OrderedReady, the first pod would wait forever for a quorum. */}}
          {{- range $probe, $question := dict "startupProbe" "startup" "livenessProbe" "live" "readinessProbe" (ternary "startup" "ready" $isOrdered) }}
          {{- $custom := include "zebu.customProbe" (list $ (print "custom" (title $probe)) $question) }}
          {{- if $custom }}
          {{ $probe }}: {{ $custom }}
          {{- else if (get $values $probe).enabled }}
          {{ $probe }}:
            exec:
              command: [zebu, health, {{ $question }}, {{ quote $local }}]
            {{- omit (get $values $probe) "enabled" "probeCommandTimeout" | toYaml | nindent 12 }}
          {{- end }}
          {{- end }}
          {{- $hooks := include "zebu.render" (list . $values.lifecycleHooks) | fromYaml }}
          {{- /* A container has one hook. `zebu pod leave` can run a command after itself; other hooks move to the sidecar. */}}
          {{- $movedHook := and $podsAttend (not ($hooks.preStop).exec) $hooks.preStop }}
          {{- if and (include "zebu.hasSuperuser" .) (or $movedHook (not $hooks.preStop)) }}
          {{- $login := include "zebu.superuserFile" . }}
          {{- $drain := list "zebu" "drain" "-s" $local "--auth-file" $login "--over" (print $drainSeconds "s") "--force" "--timeout" "10000" }}
          {{- if include "zebu.hasUsers" . }}{{ $drain = append $drain "--jaas=/conf/jaas.conf" }}{{ end }}
          {{- $_ := set $hooks "preStop" (dict "exec" (dict "command" $drain)) }}
          {{- end }}
          {{- if $podsAttend }}
          {{- $leave := concat (list "zebu" "pod" "leave") (include "zebu.memberArguments" . | fromYamlArray) (list "--") }}
          {{- $_ := set $hooks.preStop.exec "command" (concat $leave $hooks.preStop.exec.command) }}
          {{- end }}
          lifecycle: {{ toJson $hooks }}
          volumeMounts:
            - {name: data, mountPath: /bitnami/zookeeper}
            {{- with $values.dataLogDir }}
            - {name: data-log, mountPath: {{ quote . }}}
            {{- end }}
            {{- if $podsAttend }}
            - {name: zebu-account, mountPath: /etc/zebu/account}
            {{- end }}
            - {name: zebu-chart, mountPath: /etc/zebu/chart}
            {{- /* A server that cannot write here keeps the list of members on its volume, where it outlives the pod. */}}
            - {name: zebu-conf, mountPath: /conf{{ if $podsAttend }}, readOnly: true{{ end }}}
            {{- include "zebu.mounts" . | nindent 12 }}
        {{- if $podsAttend }}
        {{- include "zebu.attend" . | nindent 8 }}
          {{- with $movedHook }}
          lifecycle: {preStop: {{ toJson . }}}
          {{- end }}
        {{- end }}
        {{- include "zebu.render" (list . $values.sidecars) | nindent 8 }}
      volumes:
        {{- $claims := dict }}
        {{- range $name, $volume := $volumes }}
        {{- if not $persistence.enabled }}
        - {name: {{ $name }}, emptyDir: {}}
        {{- else if $volume.existingClaim }}
        - {name: {{ $name }}, persistentVolumeClaim: {claimName: {{ tpl $volume.existingClaim $ | quote }}}}
        {{- else }}
        {{- $_ := set $claims $name $volume }}
        {{- end }}
        {{- end }}
        {{- if $podsAttend }}
        {{- include "zebu.accountVolume" . | nindent 8 }}
        {{- end }}
        {{- include "zebu.volumes" . | nindent 8 }}
  {{- with $claims }}
  volumeClaimTemplates:
    {{- range $name, $volume := . }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ $name }}
        {{- include "zebu.fields" (list $ (pick $persistence "annotations" "labels")) | indent 8 }}
      spec:
        accessModes: {{ toJson $persistence.accessModes }}
        resources:
          requests:
            storage: {{ quote $volume.size }}
        {{- with coalesce ($values.global).storageClass $persistence.storageClass ($values.global).defaultStorageClass }}
        storageClassName: {{ trimPrefix "-" . | quote }}
        {{- end }}
        {{- include "zebu.fields" (list $ (pick $volume "selector")) | indent 8 }}
    {{- end }}
  {{- end }}
{{- end }}
