services:
  zookeeper:
    image: wurstmeister/zookeeper
  kafka:
    image: wurstmeister/kafka:2.13-2.8.1
    depends_on: [zookeeper]
    ports: ["127.0.0.1:9094:9094"]
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_LISTENERS: INSIDE://:9092,OUTSIDE://:9094
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka:9092,OUTSIDE://localhost:9094
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CREATE_TOPICS: orders:6:1,prices:2:1:compact
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_DELETE_TOPIC_ENABLE: "true"
      KAFKA_LOG_RETENTION_HOURS: 720
      KAFKA_HEAP_OPTS: -Xmx512m
    volumes: ["data:/kafka"]
x-expect:
  kafka: {host: ["localhost:9094"], network: ["kafka:9092"]}
  auto_create: false
  defaults: {retention.ms: 2592000000}
  topics:
    orders: {partitions: 6}
    prices: {partitions: 2, cleanup.policy: compact}
x-starts:
  - {}
  - change: {environment: {KAFKA_CREATE_TOPICS: "orders:6:1,prices:2:1:compact,refunds:3:1"}}
    expect: {topics: {refunds: {partitions: 3}}}
