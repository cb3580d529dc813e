apiVersion: v2
name: zebu
description: A ZooKeeper-compatible coordination service that needs no JVM. Takes over releases of Bitnami's ZooKeeper chart.
type: application
version: 0.1.0
appVersion: 0.1.0
keywords: [zookeeper, coordination]
