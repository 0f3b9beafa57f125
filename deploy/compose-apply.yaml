# One broker with the topics, users, ACLs and quotas of apply/shop.yaml. Export ADMIN_PASSWORD and SHOP_PASSWORD, then run:
#
#     docker compose -f deploy/compose-apply.yaml up
#
# Clients use SASL_PLAINTEXT and SCRAM-SHA-512: at localhost:9092 on this machine, and at tidelog:19092 in other services.
# Give those services `depends_on: { apply: { condition: service_completed_successfully } }`.
x-container: &container
  image: tidelog
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
services:
  tidelog:
    <<: *container
    build: ..
    # The image is in no registry.
    pull_policy: build
    ports: ["127.0.0.1:9092:9092"]
    environment:
      # Clients must log in, but there is no TLS.
      TIDELOG_INSECURE_LISTEN: "true"
      TIDELOG_FIRST_USER: admin:${ADMIN_PASSWORD:?}
      KAFKA_LISTENERS: OUTSIDE://:9092,INSIDE://:19092
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9092,INSIDE://tidelog:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: OUTSIDE:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT
    volumes: ["data:/var/lib/tidelog"]
    stop_grace_period: 30s
  apply:
    <<: *container
    pull_policy: never
    depends_on: [tidelog]
    command: [apply, /apply/shop.yaml, --wait, 5m]
    environment:
      TIDELOG_BROKERS: tidelog:19092
      TIDELOG_CLIENT_USER: admin:${ADMIN_PASSWORD:?}
      SHOP_PASSWORD: ${SHOP_PASSWORD:?}
    volumes: ["./apply:/apply:ro"]
    healthcheck: { disable: true }
volumes:
  data:
