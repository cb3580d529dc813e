# Stand-ins for the parent charts of dist/recipes, for a release called `r`.
#   below:   the subchart that has the subchart zookeeper
#   values:  keys that the parent sets under `zookeeper:`
#   address: where the parent expects a server
#   words, bytes: four-letter words that the product sends, and the size of its largest write
solr:
  values: {enabled: true, containerPorts: {client: 2181}, persistence: {storageClass: ""}}
  address: r-zookeeper-2.r-zookeeper-headless.default.svc.cluster.local:2181
  words: [ruok, mntr, conf]
pinot:
  values:
    urlOverride: elsewhere:2181/pinot
    port: 2181
    heapSize: "1024"
    image: {registry: docker.io, repository: bitnamilegacy/zookeeper, tag: 3.9.3-debian-12-r22}
    global: {security: {allowInsecureImages: true}}
  address: r-zookeeper:2181
  bytes: 3900000
signoz:
  below: clickhouse
  values:
    image: {registry: null, repository: signoz/zookeeper, tag: 3.7.1}
    metrics: {enabled: true, service: {enabled: true, annotations: {}}}
    persistence: {storageClass: null}
    livenessProbe: {enabled: false}
    customLivenessProbe: {exec: {command: [/bin/bash, -c, "curl http://localhost:8080/commands/ruok | grep ruok"]}}
  address: r-zookeeper-0.r-zookeeper-headless
  bytes: 8000000
langfuse:
  below: clickhouse
  values: {replicaCount: 3, service: {ports: {client: 2181}}, resourcesPreset: micro, image: {repository: bitnamilegacy/zookeeper}}
  address: r-zookeeper-2.r-zookeeper-headless.default.svc.cluster.local
  bytes: 8000000
kafka:
  values: {enabled: false, auth: {client: {enabled: false, clientUser: "", serverUsers: ""}}}
  address: r-zookeeper:2181
nifi:
  values: {url: "", port: 2181}
  address: r-zookeeper:2181
druid:
  values: {heapSize: 1024}
  address: r-zookeeper-headless:2181
