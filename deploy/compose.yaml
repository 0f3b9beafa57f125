# One broker for trying tidelog out, reachable from this machine only:
#
#     docker compose -f deploy/compose.yaml up
#
# Clients on this machine connect to localhost:9092. Other services in this file connect to tidelog:19092, and Prometheus to tidelog:9404.
services:
  tidelog:
    build: ..
    image: tidelog
    # The image is in no registry.
    pull_policy: build
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8080:8080"]
    environment:
      TIDELOG_INSECURE_LISTEN: "true"
      TIDELOG_METRICS_PORT: 9404
      TIDELOG_HTTP_NAMES: tidelog
      # The console may read records and change things without a login: its port is published on this machine only.
      TIDELOG_HTTP_WRITES: any
      KAFKA_LISTENERS: OUTSIDE://:9092,INSIDE://:19092
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9092,INSIDE://tidelog:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT
    volumes: ["data:/var/lib/tidelog"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    stop_grace_period: 30s
volumes:
  data:
