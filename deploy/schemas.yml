# A broker, a schema registry and a REST proxy as one service: docker compose -f deploy/schemas.yml up --build
#
# Other services keep the addresses broker:29092, http://schema-registry:8081 and http://rest-proxy:8082.

services:
  broker:
    image: milena
    build: ..
    hostname: broker
    networks:
      default:
        aliases: [schema-registry, rest-proxy]
    ports: ["9092:9092", "8081:8081", "8082:8082"]
    environment:
      KAFKA_LISTENERS: PLAINTEXT://:29092,PLAINTEXT_HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
    volumes: ["data:/var/lib/kafka/data"]

volumes:
  data:
