# Three brokers on one machine:
#
#   deploy/build.sh && docker compose -f deploy/compose.yaml up -d --build
#
# These are open to everybody, so ports are published on the host's loopback address only. See compose.secure.yaml.

# Brokers must not wait for each other by depends_on: none is healthy before all three have founded the cluster.
x-broker: &broker
  build:
    context: ../target/static
    dockerfile: ../../deploy/Dockerfile
  environment:
    # Kafka clients must reach every broker under the name that it advertises. So the host has one listener, and other
    # containers have another.
    MQ__KAFKA__LISTEN: 0.0.0.0:9092,0.0.0.0:29092
    MQ__AMQP__LISTEN: 0.0.0.0:5672
    MQ__ROCKETMQ__LISTEN: 0.0.0.0:8081
    MQ__PEER__LISTEN: 0.0.0.0:9651
    MQ__PEER__SEEDS: mq1:9651,mq2:9651,mq3:9651
    # The volumes are on one file system, where each broker's syncfs would wait for the writes of all.
    MQ__LOG__SYNCFS: "false"
    MQ__SECURITY__ALLOW_ANONYMOUS: "true" # without a credential or this, the image refuses to start
  mem_limit: 1g # the broker sizes itself for this limit; see docs/operate/sizing.md
  restart: unless-stopped
  stop_grace_period: 30s # longer than broker.stop_timeout
  logging: {driver: json-file, options: {max-size: 20m, max-file: "5"}} # by default Docker's logs fill the disk
  read_only: true
  cap_drop: [ALL]

services:
  mq1:
    <<: *broker
    command: >-
      --broker-id 1 --grpc-advertise mq1:9650 --peer-advertise mq1:9651 --kafka-advertise 127.0.0.1:9092,mq1:29092
    ports: ["127.0.0.1:9650:9650", "127.0.0.1:9652:9652", "127.0.0.1:9092:9092", "127.0.0.1:5672:5672", "127.0.0.1:8081:8081"]
    volumes: ["mq1:/data"]
  mq2:
    <<: *broker
    command: >-
      --broker-id 2 --grpc-advertise mq2:9650 --peer-advertise mq2:9651 --kafka-advertise 127.0.0.1:9093,mq2:29092
    ports: ["127.0.0.1:9660:9650", "127.0.0.1:9662:9652", "127.0.0.1:9093:9092", "127.0.0.1:5673:5672", "127.0.0.1:8082:8081"]
    volumes: ["mq2:/data"]
  mq3:
    <<: *broker
    command: >-
      --broker-id 3 --grpc-advertise mq3:9650 --peer-advertise mq3:9651 --kafka-advertise 127.0.0.1:9094,mq3:29092
    ports: ["127.0.0.1:9670:9650", "127.0.0.1:9672:9652", "127.0.0.1:9094:9092", "127.0.0.1:5674:5672", "127.0.0.1:8083:8081"]
    volumes: ["mq3:/data"]

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./monitoring/prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro
  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/mq.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./monitoring/datasource.yaml:/etc/grafana/provisioning/datasources/prometheus.yaml:ro
      - ./monitoring/dashboard.json:/etc/grafana/mq.json:ro

networks:
  default:
    name: mq

volumes:
  mq1:
  mq2:
  mq3:
