# For CETIC's chart of NiFi, version 1.
zookeeper:
  image: {registry: "", repository: zebu, tag: ""}
  replicaCount: 3
