# Three servers for clients at localhost:2181,localhost:2182,localhost:2183: docker compose up --wait
x-server: &server
  build: .
  restart: unless-stopped
  read_only: true
  user: zookeeper
  cap_drop: [ALL]
  environment:
    ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
    ZOO_CFG_EXTRA: ownId=hostname
  healthcheck:
    test: [CMD, zebu, health]
    interval: 5s
    start_period: 30s

services:
  zoo1:
    <<: *server
    hostname: zoo1
    ports: ["127.0.0.1:2181:2181"]
    volumes: ["data1:/data", "datalog1:/datalog"]
  zoo2:
    <<: *server
    hostname: zoo2
    ports: ["127.0.0.1:2182:2181"]
    volumes: ["data2:/data", "datalog2:/datalog"]
  zoo3:
    <<: *server
    hostname: zoo3
    ports: ["127.0.0.1:2183:2181"]
    volumes: ["data3:/data", "datalog3:/datalog"]

volumes:
  data1:
  datalog1:
  data2:
  datalog2:
  data3:
  datalog3:
