# For the chart of Druid in asdf2014/druid-helm.
zookeeper:
  image: {registry: "", repository: zebu, tag: ""}
  replicaCount: 3
