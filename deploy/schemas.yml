# A broker, a schema registry and a REST proxy as one service: docker compose -f deploy/schemas.yml up --build
#
# Other services keep the addresses broker:29092, http://schema-registry:8081 and http://rest-proxy:8082.
#
# Only this machine reaches the ports, unless MILENA_BIND_ADDRESS and MILENA_ADVERTISED_HOST are set (docs/docker.md).

services:
  broker:
    image: milena
    pull_policy: never
    build: ..
    hostname: broker
    networks:
      default:
        aliases: [schema-registry, rest-proxy]
    ports:
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:9092:9092"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:8081:8081"
      - "${MILENA_BIND_ADDRESS:-127.0.0.1}:8082:8082"
    environment:
      KAFKA_LISTENERS: PLAINTEXT://:29092,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://${MILENA_ADVERTISED_HOST:-localhost}:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
    volumes: ["data:/var/lib/kafka/data"]

volumes:
  data:
