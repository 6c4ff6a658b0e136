services:
  kafka:
    image: confluentinc/cp-kafka:7.7.1
    ports: ["127.0.0.1:9092:9092"]
    environment:
      CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
      KAFKA_LISTENERS: >-
        PLAINTEXT://kafka:29092,
        CONTROLLER://kafka:29093,
        PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092, PLAINTEXT_HOST://localhost:9092
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_JMX_PORT: 9101
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LOG_CLEANUP_POLICY: compact
      KAFKA_LOG_CLEANER_MIN_COMPACTION_LAG_MS: 60000
      KAFKA_MESSAGE_MAX_BYTES: 65536
    volumes: ["data:/var/lib/kafka/data"]
    healthcheck:
      test: kafka-topics --bootstrap-server kafka:29092 --list
x-expect:
  kafka: {host: ["localhost:9092"], network: ["kafka:29092"]}
  defaults: {cleanup.policy: compact, min.compaction.lag.ms: 60000, max.message.bytes: 65536}
x-starts:
  # Data written to the image's anonymous volume would be lost with the container.
  - change: {volumes: ["kafka:/var/lib/kafka/data"]}
    refused: [/var/lib/kafka/data, " /data"]
  - {}
  - change: {environment: {KAFKA_LOG_RETENSION_HOURS: 1}}
    refused: [KAFKA_LOG_RETENSION_HOURS]
  - {}
