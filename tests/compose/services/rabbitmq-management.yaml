services:
  rabbitmq:
    image: rabbitmq:3-management
    container_name: shop-rabbitmq
    restart: unless-stopped
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
    environment:
      RABBITMQ_DEFAULT_USER: admin
      RABBITMQ_DEFAULT_PASS: admin123
    volumes: ["data:/var/lib/rabbitmq"]
    healthcheck:
      test: [CMD, rabbitmq-diagnostics, -q, ping]
x-expect:
  amqp: {host: "localhost:5672", network: "rabbitmq:5672"}
  management: localhost:15672
  logins: {admin: admin123}
  strangers: {guest: guest}
