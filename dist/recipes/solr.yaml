# For Bitnami's chart of Solr, version 9.
zookeeper:
  image: {registry: "", repository: zebu, tag: ""}
  replicaCount: 3
  # Solr's status page sends the last three.
  fourlwCommandsWhitelist: srvr, mntr, conf, ruok
