apiVersion: v2
name: zookeeper
description: Has the names, labels and volumes of a release "zk" of Bitnami's chart 13.
version: 13.0.0
