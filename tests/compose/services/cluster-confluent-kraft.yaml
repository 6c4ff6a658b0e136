x-environment: &environment
  CLUSTER_ID: Zk9mR2xQc1RhS3dFbjRiVg
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 101@kafka1:29093,102@kafka2:29093,103@kafka3:29093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_NUM_PARTITIONS: 6
  KAFKA_LOG_RETENTION_MS: -1
  KAFKA_LOG_RETENTION_BYTES: 5368709120
  KAFKA_MESSAGE_MAX_BYTES: 5242880
  KAFKA_REPLICA_FETCH_MAX_BYTES: 5242880
  KAFKA_JMX_PORT: 9101
  KAFKA_JMX_HOSTNAME: localhost
  KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE: "false"
services:
  kafka1:
    image: confluentinc/cp-kafka:7.7.1
    ports: ["127.0.0.1:9092:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 101
      KAFKA_BROKER_RACK: rack-1
      KAFKA_LISTENERS: INTERNAL://kafka1:29092,CONTROLLER://kafka1:29093,EXTERNAL://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka1:29092,EXTERNAL://localhost:9092
    volumes: ["kafka1:/var/lib/kafka/data"]
  kafka2:
    image: confluentinc/cp-kafka:7.7.1
    ports: ["127.0.0.1:9093:9093"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 102
      KAFKA_BROKER_RACK: rack-2
      KAFKA_LISTENERS: INTERNAL://kafka2:29092,CONTROLLER://kafka2:29093,EXTERNAL://0.0.0.0:9093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka2:29092,EXTERNAL://localhost:9093
    volumes: ["kafka2:/var/lib/kafka/data"]
  kafka3:
    image: confluentinc/cp-kafka:7.7.1
    ports: ["127.0.0.1:9094:9094"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 103
      KAFKA_BROKER_RACK: rack-3
      KAFKA_LISTENERS: INTERNAL://kafka3:29092,CONTROLLER://kafka3:29093,EXTERNAL://0.0.0.0:9094
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka3:29092,EXTERNAL://localhost:9094
    volumes: ["kafka3:/var/lib/kafka/data"]
x-expect:
  kafka:
    host: ["localhost:9092", "localhost:9093", "localhost:9094"]
    network: ["kafka1:29092", "kafka2:29092", "kafka3:29092"]
  defaults: {partitions: 6, replicas: 3, retention.ms: -1, retention.bytes: 5368709120, max.message.bytes: 5242880}
x-starts:
  - {}
  - change: {environment: {KAFKA_LOG_RETENTION_MS: 1209600000}}
    expect: {defaults: {retention.ms: 1209600000}}
