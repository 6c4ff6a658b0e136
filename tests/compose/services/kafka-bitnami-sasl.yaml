services:
  kafka:
    image: bitnami/kafka:3.7
    ports: ["127.0.0.1:9094:9094"]
    environment:
      KAFKA_CFG_LISTENERS: INSIDE://:9092,OUTSIDE://:9094,CONTROLLER://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: INSIDE://kafka:9092,OUTSIDE://127.0.0.1:9094
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:SASL_PLAINTEXT,OUTSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CFG_SASL_ENABLED_MECHANISMS: PLAIN,SCRAM-SHA-512
      KAFKA_CLIENT_USERS: shop
      KAFKA_CLIENT_PASSWORDS: shop-password
    volumes: ["data:/bitnami/kafka"]
x-expect:
  kafka: {host: ["127.0.0.1:9094"], network: ["kafka:9092"]}
  logins: {shop: shop-password}
  mechanisms: [PLAIN, SCRAM-SHA-512]
  strangers: {user: bitnami}
