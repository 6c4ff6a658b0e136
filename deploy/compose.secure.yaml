# The three brokers of compose.yaml, with TLS on every port, and rules that are enforced from the first moment:
#
#   deploy/build.sh
#   target/static/mqctl generate certs deploy/certs --brokers mq1,mq2,mq3 --for-containers
#   docker compose -f deploy/compose.secure.yaml up -d --build
#
# The administrator is "admin", with the password in deploy/certs/admin.password. To serve other machines, take
# "127.0.0.1:" out of the ports, and put this machine's name into --kafka-advertise and `generate certs --hosts`.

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
    MQ__LOG__SYNCFS: "false" # the volumes are on one file system
    MQ__TLS__DIR: /certs
    MQ__SECURITY__ALLOW_INSECURE_LISTENERS: "false"
    MQ__SECURITY__INITIAL_PASSWORD_FILE: /run/secrets/admin_password
    # For tokens, set these in your shell. Files go into each broker's directory, which is /certs here.
    MQ__OIDC__ISSUER:
    MQ__OIDC__AUDIENCE:
    MQ__OIDC__AUDIENCE_CLAIM:
    MQ__OIDC__KEYS:
    MQ__OIDC__CA_FILE:
    MQ__OIDC__ROLES_CLAIM:
  secrets: [admin_password]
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
    volumes: ["mq1:/data", {type: bind, source: ./certs/mq1, target: /certs, read_only: true}]
  mq2:
    <<: *broker
    command: >-
      --broker-id 2 --grpc-advertise mq2:9650 --peer-advertise mq2:9651 --kafka-advertise 127.0.0.1:9093,mq2:29092
    ports: ["127.0.0.1:9660:9650", "127.0.0.1:9662:9652", "127.0.0.1:9093:9092", "127.0.0.1:5673:5672", "127.0.0.1:8082:8081"]
    volumes: ["mq2:/data", {type: bind, source: ./certs/mq2, target: /certs, read_only: true}]
  mq3:
    <<: *broker
    command: >-
      --broker-id 3 --grpc-advertise mq3:9650 --peer-advertise mq3:9651 --kafka-advertise 127.0.0.1:9094,mq3:29092
    ports: ["127.0.0.1:9670:9650", "127.0.0.1:9672:9652", "127.0.0.1:9094:9092", "127.0.0.1:5674:5672", "127.0.0.1:8083:8081"]
    volumes: ["mq3:/data", {type: bind, source: ./certs/mq3, target: /certs, read_only: true}]

secrets:
  admin_password:
    file: ./certs/admin.password

networks:
  default:
    name: mq

volumes:
  mq1:
  mq2:
  mq3:
