# docker build -t zebu .                        takes the place of the official ZooKeeper image, Bitnami's and Confluent's
# docker build -t zebu:small --target small .   the program and the C library, without a shell
#
# `cargo xtask dist image` replaces the stages `assembled` and `system`, so the stages after them must not use RUN.
# Podman 4.3 knows no short name `rust`, and skips a stage that only a variable names.
ARG RUST=docker.io/library/rust:1.100-bookworm
ARG DEBIAN=docker.io/library/debian:bookworm-slim

FROM ${RUST} AS assembled
WORKDIR /source
COPY . .
# A checkout on Windows may have CR LF, and no permissions.
RUN find bin dist/image -type f -exec sed -i 's/\r$//' {} +
RUN cargo build --profile shipped --locked --package zebu-cli
RUN mkdir /release \
 && cp -R bin LICENSE-* /release \
 && cp target/shipped/zebu /release/bin \
 && bash dist/image/assemble.sh / /release /assembled

FROM ${DEBIAN} AS system
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates curl netcat-openbsd procps wget \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --uid 1000 --user-group --home-dir /data zookeeper

FROM scratch AS small
COPY --from=assembled /assembled/small /
COPY --from=assembled --chown=1000:1000 /assembled/volumes /
LABEL org.opencontainers.image.title=zebu org.opencontainers.image.licenses="MIT OR Apache-2.0"
ENV PATH=/opt/zebu/bin ZEBU_IN_IMAGE=1
USER 1000:1000
VOLUME ["/data", "/datalog"]
EXPOSE 2181 2888 3888 8080
ENTRYPOINT ["zebu", "enter", "--", "zebu"]
CMD ["serve", "/conf/zoo.cfg"]

FROM system AS full
COPY --from=assembled /assembled/full /
COPY --from=assembled --chown=1000:1000 /assembled/volumes /
LABEL org.opencontainers.image.title=zebu org.opencontainers.image.licenses="MIT OR Apache-2.0"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/zebu/bin \
    ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_LOG_DIR=/logs ZOOCFGDIR=/conf ZEBU_IN_IMAGE=1
WORKDIR /opt/zebu
VOLUME ["/data", "/datalog", "/logs"]
EXPOSE 2181 2888 3888 8080
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]
