# Java ZooKeeper with the paths that Bitnami's chart calls.
FROM localhost/full:test
COPY . /
RUN mkdir -p /opt/bitnami/scripts/zookeeper && mv /healthcheck.sh /opt/bitnami/scripts/zookeeper
ENV PATH=/java/bin:/usr/bin:/bin LD_LIBRARY_PATH=/java/system
ENTRYPOINT ["/entrypoint.sh"]
