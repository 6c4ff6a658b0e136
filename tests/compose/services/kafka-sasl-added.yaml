# An open service whose listeners are changed to SASL when its volume already has data.
services:
  kafka:
    image: bitnami/kafka:3.9
    ports: ["127.0.0.1:9094:9094"]
    environment:
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_PROCESS_ROLES: controller,broker
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CFG_LISTENERS: INSIDE://:9092,OUTSIDE://:9094,CONTROLLER://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: INSIDE://kafka:9092,OUTSIDE://localhost:9094
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
    volumes: ["data:/bitnami/kafka"]
x-expect:
  kafka: {host: ["localhost:9094"], network: ["kafka:9092"]}
x-starts:
  - {}
  - change:
      environment:
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:SASL_PLAINTEXT,OUTSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
        KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
        KAFKA_CLIENT_USERS: billing
        KAFKA_CLIENT_PASSWORDS: billing-password
    expect: {logins: {billing: billing-password}}
