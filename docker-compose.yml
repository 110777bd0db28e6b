# Three brokers that hold each other's data: docker compose up --build
#
# Clients on this machine: localhost:19092,localhost:29092,localhost:39092
# Clients in containers:   kafka-1:9092,kafka-2:9092,kafka-3:9092
# Console:                 http://localhost:19644
# Schema registry:         localhost:18081, 28081, 38081; records over HTTP: 18082, 28082, 38082
# Metrics and readiness:   localhost:19644, 29644, 39644 (/metrics, /readyz, /livez)
#
# Nothing here asks for a login, so only this machine reaches the ports. This opens all but those of the console:
#
#   MILENA_BIND_ADDRESS=0.0.0.0 MILENA_ADVERTISED_HOST=laptop.example docker compose up

x-broker: &broker
  image: milena
  # One service builds the image: builds of one name at the same time can fail. The others must not pull it meanwhile.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 50s

x-environment: &environment
  CLUSTER_ID: 5L6g3nShT-eMCtK--X86sw
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: INSIDE://:9092,OUTSIDE://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # Brokers that are restarted together take turns.
  KAFKA_MILENA_STOP_WAIT_MS: 20000
  # A container cannot tell its owner's browser from others, so every browser that reaches port 9644 may read records
  # and make changes. Remove this line before you publish that port on another address than 127.0.0.1.
  KAFKA_MILENA_CONSOLE_TRUST: all

services:
  kafka-1:
    <<: *broker
    build: .
    hostname: kafka-1
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-1:9092,OUTSIDE://${MILENA_ADVERTISED_HOST:-localhost}:19092
    ports:
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:19092:19092"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:18081:8081"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:18082:8082"
      - "127.0.0.1:19644:9644"
    volumes: ["kafka-1:/var/lib/kafka/data"]

  kafka-2:
    <<: *broker
    hostname: kafka-2
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-2:9092,OUTSIDE://${MILENA_ADVERTISED_HOST:-localhost}:29092
    ports:
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:29092:19092"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:28081:8081"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:28082:8082"
      - "127.0.0.1:29644:9644"
    volumes: ["kafka-2:/var/lib/kafka/data"]

  kafka-3:
    <<: *broker
    hostname: kafka-3
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-3:9092,OUTSIDE://${MILENA_ADVERTISED_HOST:-localhost}:39092
    ports:
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:39092:19092"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:38081:8081"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:38082:8082"
      - "127.0.0.1:39644:9644"
    volumes: ["kafka-3:/var/lib/kafka/data"]

volumes:
  kafka-1:
  kafka-2:
  kafka-3:
