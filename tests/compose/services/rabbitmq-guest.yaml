services:
  broker:
    image: rabbitmq:4-alpine
    ports: ["127.0.0.1:5672:5672"]
    environment:
      - RABBITMQ_DEFAULT_USER=guest
      - RABBITMQ_DEFAULT_PASS=guest
x-clients: {amqp: ["localhost:5672", "broker:5672"], user: guest, password: guest}
