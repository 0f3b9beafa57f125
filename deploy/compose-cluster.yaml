# Three nodes with three replicas, reached from this machine only:
#
#     docker compose -f deploy/compose-cluster.yaml up
#
# Clients on this machine connect to localhost:9092, 9093 or 9094. Other services in this file connect to tidelog-1:19092.
# localhost:9095 is one port for the whole cluster, while tidelog-1 runs ("One address" in docs/cluster.md).
x-node: &node
  image: tidelog
  # The image is in no registry: tidelog-1 builds it.
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Time to hand partitions over to the other nodes.
  stop_grace_period: 60s
x-settings: &settings
  TIDELOG_INSECURE_LISTEN: "true"
  # For Prometheus, as another service in this file: tidelog-1:9404 and so on.
  TIDELOG_METRICS_PORT: 9404
  TIDELOG_PEERS: 1@tidelog-1:29093,2@tidelog-2:29093,3@tidelog-3:29093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT,SHARED:PLAINTEXT
services:
  tidelog-1:
    <<: *node
    # Only here, because parallel builds of one tag fail with "already exists".
    build: ..
    pull_policy: build
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9095:9095", "127.0.0.1:8080:8080"]
    environment:
      <<: *settings
      TIDELOG_NODE_ID: 1
      # The console may read records and change things without a login: its port is published on this machine only.
      TIDELOG_HTTP_WRITES: any
      # Other containers reach the schema registry at http://tidelog-1:8080.
      TIDELOG_HTTP_NAMES: tidelog-1
      KAFKA_LISTENERS: OUTSIDE://:9092,INSIDE://:19092,SHARED://:9095
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9092,INSIDE://tidelog-1:19092,SHARED://localhost:9095
    volumes: ["data-1:/var/lib/tidelog"]
  tidelog-2:
    <<: *node
    ports: ["127.0.0.1:9093:9093"]
    environment:
      <<: *settings
      TIDELOG_NODE_ID: 2
      KAFKA_LISTENERS: OUTSIDE://:9093,INSIDE://:19092,SHARED://:9095
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9093,INSIDE://tidelog-2:19092,SHARED://localhost:9095
    volumes: ["data-2:/var/lib/tidelog"]
  tidelog-3:
    <<: *node
    ports: ["127.0.0.1:9094:9094"]
    environment:
      <<: *settings
      TIDELOG_NODE_ID: 3
      KAFKA_LISTENERS: OUTSIDE://:9094,INSIDE://:19092,SHARED://:9095
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9094,INSIDE://tidelog-3:19092,SHARED://localhost:9095
    volumes: ["data-3:/var/lib/tidelog"]
volumes:
  data-1:
  data-2:
  data-3:
