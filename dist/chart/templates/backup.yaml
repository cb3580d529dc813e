{{- with and (.Values.backup).enabled .Values.backup }}
{{- if eq (empty .to) (empty .existingClaim) }}{{ fail "backup needs either `to` (s3://BUCKET/PREFIX) or existingClaim" }}{{ end }}
apiVersion: apps/v1
kind: Deployment
{{ include "zebu.metadata" (dict "root" $ "suffix" "-backup" "component" "backup") }}
spec:
  replicas: 1
  {{- /* A target takes one writer. */}}
  strategy:
    type: Recreate
  selector:
    matchLabels: {{ include "zebu.selector" (list $ "backup") }}
  template:
    metadata:
      labels: {{ include "zebu.labels" (list $ "backup" $.Values.podLabels) }}
      annotations: {{ include "zebu.merge" (list $ (include "zebu.podAnnotations" $) (dict "checksum/members" (include "zebu.members" $ | sha256sum))) }}
    spec:
      {{- /* The policy Always would open the saved files to the group at each start. */}}
      {{- $pod := include "zebu.pod" $ | fromYaml }}
      {{- $_ := set $pod.securityContext "fsGroupChangePolicy" "OnRootMismatch" }}
      {{- toYaml $pod | nindent 6 }}
      serviceAccountName: {{ include "zebu.serviceAccount" $ }}
      initContainers:
        {{- include "zebu.prepare" $ | nindent 8 }}
      containers:
        - name: backup
          {{- include "zebu.container" $ | nindent 10 }}
          args:
            - backup
            - save
            - --config=/conf/zoo.cfg
            - {{ print "--to=" (.to | default "/backup/zebu") | quote }}
            - --follow
            {{- with .keep }}
            - {{ print "--keep=" . | quote }}
            {{- end }}
          {{- if $.Values.metrics.enabled }}
            - --metrics=0.0.0.0:{{ include "zebu.metricsPort" $ }}
          ports:
            - {name: metrics, containerPort: {{ include "zebu.metricsPort" $ }}}
          {{- end }}
          env: {{ include "zebu.env" $ }}
          {{- with .existingSecret }}
          envFrom:
            - secretRef: {name: {{ tpl . $ | quote }}}
          {{- end }}
          resources: {{ empty .resources | ternary (include "zebu.resources" $) (toJson .resources) }}
          volumeMounts:
            {{- if .existingClaim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            - {name: zebu-chart, mountPath: /etc/zebu/chart}
            - {name: zebu-conf, mountPath: /conf}
            {{- include "zebu.mounts" $ | nindent 12 }}
      volumes:
        {{- with .existingClaim }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ tpl . $ | quote }}}}
        {{- end }}
        {{- include "zebu.volumes" $ | nindent 8 }}
{{- end }}
