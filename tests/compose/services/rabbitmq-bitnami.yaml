services:
  rabbitmq:
    image: bitnami/rabbitmq:3.12
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
    environment:
      - RABBITMQ_USERNAME=app
      - RABBITMQ_PASSWORD=bitnami-password
      - RABBITMQ_SECURE_PASSWORD=yes
      - RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS=true
      - RABBITMQ_LOGS=-
    volumes: ["data:/bitnami/rabbitmq/mnesia"]
x-expect:
  amqp: {host: "localhost:5672", network: "rabbitmq:5672"}
  management: localhost:15672
  logins: {app: bitnami-password}
  strangers: {user: bitnami, guest: guest}
