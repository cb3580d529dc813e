# docker build -t zebu .                        takes the place of the official ZooKeeper image
# docker build -t zebu:small --target small .   the program and the C library, without a shell
#
# `cargo xtask dist image` replaces the stages `system` and `assembled`, so the stages after them must not use RUN.
ARG RUST=rust:1.95-bookworm
ARG DEBIAN=debian:bookworm-slim
ARG SYSTEM=system
ARG ASSEMBLED=assembled

FROM ${RUST} AS assembled
WORKDIR /source
COPY . .
RUN cargo build --profile shipped --locked --package zebu-cli
RUN mkdir /release \
 && cp -R bin LICENSE-* /release \
 && cp target/shipped/zebu /release/bin \
 && dist/image/assemble.sh / /release /assembled

FROM ${DEBIAN} AS system
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates netcat-openbsd wget \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --uid 1000 --user-group --home-dir /data zookeeper

FROM ${ASSEMBLED} AS files

FROM scratch AS small
COPY --from=files /assembled/small /
COPY --from=files --chown=1000:1000 /assembled/volumes /
LABEL org.opencontainers.image.title=zebu org.opencontainers.image.licenses="MIT OR Apache-2.0"
ENV PATH=/opt/zebu/bin
USER 1000:1000
VOLUME ["/data", "/datalog"]
EXPOSE 2181 2888 3888 8080
ENTRYPOINT ["zebu"]
CMD ["serve", "/conf/zoo.cfg"]

FROM ${SYSTEM} AS full
COPY --from=files /assembled/full /
COPY --from=files --chown=1000:1000 /assembled/volumes /
LABEL org.opencontainers.image.title=zebu org.opencontainers.image.licenses="MIT OR Apache-2.0"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/zebu/bin \
    ZOO_CONF_DIR=/conf ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_LOG_DIR=/logs ZOOCFGDIR=/conf
WORKDIR /opt/zebu
VOLUME ["/data", "/datalog", "/logs"]
EXPOSE 2181 2888 3888 8080
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]
