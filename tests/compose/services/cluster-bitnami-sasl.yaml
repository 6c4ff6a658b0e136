x-environment: &environment
  KAFKA_KRAFT_CLUSTER_ID: c2hvcC1jbHVzdGVyLTAwMQ
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CFG_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,EXTERNAL://:9094
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,EXTERNAL:SASL_PLAINTEXT
  KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
  KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
  KAFKA_CONTROLLER_USER: controller
  KAFKA_CONTROLLER_PASSWORD: the-controllers-password
  KAFKA_INTER_BROKER_USER: broker
  KAFKA_INTER_BROKER_PASSWORD: the-brokers-password
  KAFKA_CLIENT_LISTENER_NAME: EXTERNAL
  KAFKA_CLIENT_USERS: shop,billing
  KAFKA_CLIENT_PASSWORDS: shop-password,billing-password
  KAFKA_CFG_DEFAULT_REPLICATION_FACTOR: 2
  KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_CFG_NUM_PARTITIONS: 3
  KAFKA_CFG_LOG_RETENTION_HOURS: 72
services:
  kafka-0:
    image: bitnami/kafka:3.9
    ports: ["127.0.0.1:29090:9094"]
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_ADVERTISED_LISTENERS: INTERNAL://:9092,EXTERNAL://localhost:29090
    volumes: ["kafka-0:/bitnami/kafka"]
  kafka-1:
    image: bitnami/kafka:3.9
    ports: ["127.0.0.1:29091:9094"]
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 1
      KAFKA_CFG_ADVERTISED_LISTENERS: INTERNAL://:9092,EXTERNAL://localhost:29091
    volumes: ["kafka-1:/bitnami/kafka"]
  kafka-2:
    image: bitnami/kafka:3.9
    ports: ["127.0.0.1:29092:9094"]
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 2
      KAFKA_CFG_ADVERTISED_LISTENERS: INTERNAL://:9092,EXTERNAL://localhost:29092
    volumes: ["kafka-2:/bitnami/kafka"]
x-expect:
  kafka:
    host: ["localhost:29090", "localhost:29091", "localhost:29092"]
    network: ["kafka-0:9092", "kafka-1:9092", "kafka-2:9092"]
  logins: {billing: billing-password, shop: shop-password}
  mechanisms: [PLAIN, SCRAM-SHA-256]
  strangers: {user: bitnami}
  defaults: {partitions: 3, replicas: 2, retention.ms: 259200000}
