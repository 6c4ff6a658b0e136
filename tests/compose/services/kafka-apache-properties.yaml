services:
  kafka:
    image: apache/kafka:3.9.0
    ports: ["127.0.0.1:9092:9092"]
    environment:
      KAFKA_NUM_PARTITIONS: 2 # a variable overrides the file
    volumes: ["./files/server.properties:/mnt/shared/config/server.properties:ro"]
x-expect:
  kafka: {host: ["localhost:9092"], network: ["kafka:19092"]}
  defaults: {partitions: 2, retention.ms: 31536000000, max.message.bytes: 3000000}
