{{- $labels := "{app.kubernetes.io/name: zookeeper, app.kubernetes.io/instance: zk, app.kubernetes.io/component: zookeeper}" }}
apiVersion: v1
kind: Service
metadata: {name: zk-zookeeper-headless}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports: [{name: tcp-client, port: 2181, targetPort: client}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zk-zookeeper}
spec:
  replicas: 3
  serviceName: zk-zookeeper-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      securityContext: {runAsUser: 1001, fsGroup: 1001, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: zookeeper
          image: localhost/java:test
          imagePullPolicy: Never
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            - name: ZOO_SERVERS
              value: {{ range until 3 }}zk-zookeeper-{{ . }}.zk-zookeeper-headless.{{ $.Release.Namespace }}.svc.cluster.local:2888:3888::{{ add1 . }} {{ end }}
          ports: [{name: client, containerPort: 2181}]
          readinessProbe:
            exec: {command: [/opt/bitnami/scripts/zookeeper/healthcheck.sh]}
            timeoutSeconds: 5
          volumeMounts: [{name: data, mountPath: /bitnami/zookeeper}]
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 8Gi}}
