# For Apache Pinot's chart, version 0.3.
zookeeper:
  image: {registry: "", repository: zebu, tag: ""}
  replicaCount: 3
  # The state of a table with many segments is one large node. Pinot's own processes need the same limit.
  jvmFlags: -Djute.maxbuffer=4000000
