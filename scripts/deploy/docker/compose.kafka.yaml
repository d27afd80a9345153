# Adds Kafka listeners: docker compose -f compose.yaml -f compose.kafka.yaml up --wait
# Clients on the host connect to 127.0.0.1:9092, and those in the Compose network to naru-0:19092.

x-kafka: &kafka
  NARU_KAFKA_PORT: '9092'
  NARU_KAFKA_SECOND_PORT: '19092'
  NARU_KAFKA_PLAINTEXT: 'true'

services:
  naru-0:
    ports: ['127.0.0.1:9092:9092']
    environment: { <<: *kafka, NARU_KAFKA_ADVERTISE: '127.0.0.1:9092' }
  naru-1:
    ports: ['127.0.0.1:9093:9092']
    environment: { <<: *kafka, NARU_KAFKA_ADVERTISE: '127.0.0.1:9093' }
  naru-2:
    ports: ['127.0.0.1:9094:9092']
    environment: { <<: *kafka, NARU_KAFKA_ADVERTISE: '127.0.0.1:9094' }
