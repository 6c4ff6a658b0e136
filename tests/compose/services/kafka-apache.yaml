services:
  broker:
    image: apache/kafka:4.0.0
    hostname: broker
    ports: ["127.0.0.1:9092:9092"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_NUM_PARTITIONS: 3
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
      KAFKA_LOG_RETENTION_MS: -1
      KAFKA_LOG_RETENTION_HOURS: 1 # Kafka prefers the milliseconds
x-expect:
  kafka: {host: ["localhost:9092"], network: ["broker:19092"]}
  defaults: {partitions: 3, retention.ms: -1}
x-starts:
  - {}
  - {}
  - change: {environment: {KAFKA_LOG_RETENTION_MS: null, KAFKA_MESSAGE_MAX_BYTES: 2000000}}
    expect: {defaults: {retention.ms: 3600000, max.message.bytes: 2000000}}
  - change: {environment: {KAFKA_LOG_RETENTION_MS: null, KAFKA_LOG_RETENTION_HOURS: null}}
    expect: {defaults: {retention.ms: 604800000}}
