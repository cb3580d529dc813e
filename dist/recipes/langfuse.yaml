# For the chart of Langfuse, version 1.
clickhouse:
  zookeeper:
    image: {registry: "", repository: zebu, tag: ""}
    # ClickHouse sends many changes in one request.
    config: {jute.maxbuffer: 8388608}
