# The image of tidelog:
#
#     docker build -t tidelog .
#     docker run --rm -p 127.0.0.1:9092:9092 -e TIDELOG_INSECURE_LISTEN=true tidelog
#
# See docs/operations.md for production use. deploy/image/build builds the files, and also works without Docker.
# This stage has a C compiler for the native add-ons, and the same C library as the next.
FROM node:24-bookworm AS build
WORKDIR /tidelog
COPY . .
RUN npm install --no-audit --no-fund && deploy/image/build /image

# Only for tests: `--target testcontainers` gives an image that Testcontainers' Kafka modules can start. It is open to
# every client, and runs as root, because the modules rewrite its scripts.
FROM node:24-bookworm-slim AS testcontainers
COPY --from=build /image /
COPY deploy/image/testcontainers /etc/confluent/docker/launch
RUN cd /etc/confluent/docker && mkdir -p /etc/kafka/docker && ln -s "$PWD/launch" run && ln -s "$PWD/launch" /etc/kafka/docker/run \
    && echo '#!/bin/sh' >configure && chmod +x configure && touch bash-config \
    && ln -s /bin/true /usr/local/bin/kafka-storage && ln -s /bin/true /usr/local/bin/zookeeper-server-start
ENV NODE_ENV=production \
    TIDELOG_CONFIG=/etc/tidelog/tidelog.conf \
    TIDELOG_READS_KAFKA_VARIABLES=true \
    TIDELOG_INSECURE_LISTEN=true \
    TIDELOG_HTTP_WRITES=any
ENTRYPOINT []
CMD ["/etc/kafka/docker/run"]

# This stage must stay last, so that a build without a target is closed.
FROM node:24-bookworm-slim
COPY --from=build /image /
# Kafka's variables (KAFKA_LOG_RETENTION_MS …) are read only inside the image.
ENV NODE_ENV=production \
    TIDELOG_CONFIG=/etc/tidelog/tidelog.conf \
    TIDELOG_READS_KAFKA_VARIABLES=true
VOLUME /var/lib/tidelog
EXPOSE 9092 9091 8080
# Any other user ID works too.
USER 1000
HEALTHCHECK --interval=10s --start-period=5m CMD ["tidelog", "health", "--http", "localhost:8080", "--allow-hung-disk"]
ENTRYPOINT ["tidelog"]
CMD ["start"]
