# For Bitnami's chart of Kafka, up to version 31. Kafka 4 needs no ZooKeeper.
kraft: {enabled: false}
controller: {replicaCount: 0}
broker: {replicaCount: 3}
zookeeper:
  enabled: true
  image: {registry: "", repository: zebu, tag: ""}
  replicaCount: 3
