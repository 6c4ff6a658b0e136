services:
  redpanda:
    image: redpandadata/redpanda:v24.2.7
    command:
      - redpanda
      - start
      - --mode=dev-container
      - --smp=1
      - --kafka-addr=internal://0.0.0.0:9092,external://0.0.0.0:19092
      - --advertise-kafka-addr=internal://redpanda:9092,external://localhost:19092
      - --set=redpanda.default_topic_partitions=3
      - --set=redpanda.log_retention_ms=86400000
      - --set=redpanda.kafka_batch_max_bytes=4194304
    ports: ["127.0.0.1:19092:19092"]
    volumes: ["data:/var/lib/redpanda/data"]
    healthcheck:
      test: rpk cluster health --exit-when-healthy
x-expect:
  kafka: {host: ["localhost:19092"], network: ["redpanda:9092"]}
  defaults: {partitions: 3, retention.ms: 86400000, max.message.bytes: 4194304}
x-starts:
  - refused: [redpanda]
  - &recipe
    change:
      command: null
      environment:
        KAFKA_LISTENERS: internal://0.0.0.0:9092,external://0.0.0.0:19092
        KAFKA_ADVERTISED_LISTENERS: internal://redpanda:9092,external://localhost:19092
        KAFKA_NUM_PARTITIONS: 3
        KAFKA_LOG_RETENTION_MS: 86400000
        KAFKA_MESSAGE_MAX_BYTES: 4194304
  - *recipe
