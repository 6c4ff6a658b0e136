x-quorum: &quorum
  CLUSTER_ID: 7bT0cW3uRkq8n1VxYz5LmA
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
x-controller: &controller
  <<: *quorum
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
x-broker: &broker
  <<: *quorum
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_NUM_PARTITIONS: 3
  KAFKA_LOG_RETENTION_HOURS: 48
services:
  controller-1:
    image: apache/kafka:4.0.0
    environment: {<<: *controller, KAFKA_NODE_ID: 1}
  controller-2:
    image: apache/kafka:4.0.0
    environment: {<<: *controller, KAFKA_NODE_ID: 2}
  controller-3:
    image: apache/kafka:4.0.0
    environment: {<<: *controller, KAFKA_NODE_ID: 3}
  broker-1:
    image: apache/kafka:4.0.0
    depends_on: [controller-1, controller-2, controller-3]
    ports: ["127.0.0.1:29091:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 4
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-1:19092,PLAINTEXT_HOST://localhost:29091
  broker-2:
    image: apache/kafka:4.0.0
    depends_on: [controller-1, controller-2, controller-3]
    ports: ["127.0.0.1:29092:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 5
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-2:19092,PLAINTEXT_HOST://localhost:29092
  broker-3:
    image: apache/kafka:4.0.0
    depends_on: [controller-1, controller-2, controller-3]
    ports: ["127.0.0.1:29093:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 6
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-3:19092,PLAINTEXT_HOST://localhost:29093
x-expect:
  kafka:
    host: ["localhost:29091", "localhost:29092", "localhost:29093"]
    network: ["broker-1:19092", "broker-2:19092", "broker-3:19092"]
  defaults: {partitions: 3, replicas: 3, retention.ms: 172800000}
x-starts:
  - only: [controller-1, controller-2, controller-3]
    refused: [KAFKA_PROCESS_ROLES, remove the controller services, KAFKA_CONTROLLER_QUORUM_VOTERS]
  - &without-controllers
    only: [broker-1, broker-2, broker-3]
    change: {environment: {KAFKA_CONTROLLER_QUORUM_VOTERS: "4@broker-1:9093,5@broker-2:9093,6@broker-3:9093"}}
  - *without-controllers
