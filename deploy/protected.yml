# Three brokers that only their users can use: docker compose -f deploy/protected.yml up --build
#
# Clients on this machine: localhost:19092,localhost:29092,localhost:39092
# Clients in containers:   kafka-1:9092,kafka-2:9092,kafka-3:9092
#
# Clients connect by TLS and log in; access control lists say what they may do. The service `files` makes certificates,
# secrets and the first user, admin, before the first start. docs/security.md says how to go on.
#
# Only this machine reaches the ports, unless MILENA_BIND_ADDRESS and MILENA_ADVERTISED_HOST are set (docs/docker.md).

x-broker: &broker
  image: milena
  # The service `files` builds the image.
  pull_policy: never
  restart: unless-stopped
  depends_on:
    files: {condition: service_completed_successfully}

x-environment: &environment
  CLUSTER_ID: 6sJBL4pETa2rf0mE1Fhj0w
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: INSIDE://:9092,OUTSIDE://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:SASL_SSL,OUTSIDE:SASL_SSL,CONTROLLER:SSL
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

services:
  files:
    image: milena
    pull_policy: never
    build: ..
    command: >
      milena security init --if-not-exists --dir /mnt/shared/config --user admin
      --host kafka-1 --host kafka-2 --host kafka-3 --host localhost --host ${MILENA_ADVERTISED_HOST:-localhost}
    volumes: ["files:/mnt/shared/config"]

  kafka-1:
    <<: *broker
    hostname: kafka-1
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-1:9092,OUTSIDE://${MILENA_ADVERTISED_HOST:-localhost}:19092
    ports: ["${MILENA_BIND_ADDRESS:-127.0.0.1}:19092:19092"]
    volumes: ["files:/mnt/shared/config:ro", "kafka-1:/var/lib/kafka/data"]

  kafka-2:
    <<: *broker
    hostname: kafka-2
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-2:9092,OUTSIDE://${MILENA_ADVERTISED_HOST:-localhost}:29092
    ports: ["${MILENA_BIND_ADDRESS:-127.0.0.1}:29092:19092"]
    volumes: ["files:/mnt/shared/config:ro", "kafka-2:/var/lib/kafka/data"]

  kafka-3:
    <<: *broker
    hostname: kafka-3
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-3:9092,OUTSIDE://${MILENA_ADVERTISED_HOST:-localhost}:39092
    ports: ["${MILENA_BIND_ADDRESS:-127.0.0.1}:39092:19092"]
    volumes: ["files:/mnt/shared/config:ro", "kafka-3:/var/lib/kafka/data"]

volumes:
  files:
  kafka-1:
  kafka-2:
  kafka-3:
