# Brokers that find each other through ZooKeeper would become separate clusters, unless they are listed as voters.
x-environment: &environment
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
services:
  zookeeper:
    image: confluentinc/cp-zookeeper:7.4.4
  kafka1:
    image: confluentinc/cp-kafka:7.4.4
    depends_on: [zookeeper]
    ports: ["127.0.0.1:29091:29091"]
    environment:
      <<: *environment
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka1:9092,PLAINTEXT_HOST://localhost:29091
  kafka2:
    image: confluentinc/cp-kafka:7.4.4
    depends_on: [zookeeper]
    ports: ["127.0.0.1:29092:29092"]
    environment:
      <<: *environment
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka2:9092,PLAINTEXT_HOST://localhost:29092
  kafka3:
    image: confluentinc/cp-kafka:7.4.4
    depends_on: [zookeeper]
    ports: ["127.0.0.1:29093:29093"]
    environment:
      <<: *environment
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka3:9092,PLAINTEXT_HOST://localhost:29093
x-expect:
  kafka:
    host: ["localhost:29091", "localhost:29092", "localhost:29093"]
    network: ["kafka1:9092", "kafka2:9092", "kafka3:9092"]
  defaults: {replicas: 3}
x-starts:
  - refused: [separate cluster, KAFKA_CONTROLLER_QUORUM_VOTERS]
  - change: {environment: {KAFKA_CONTROLLER_QUORUM_VOTERS: "1@kafka1:9093,2@kafka2:9093,3@kafka3:9093"}}
