# This version of the image loads /etc/rabbitmq/definitions.json without any configuration.
services:
  rabbitmq:
    image: rabbitmq:3.8-management
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
    volumes:
      - data:/var/lib/rabbitmq
      - ./files/definitions-guest.json:/etc/rabbitmq/definitions.json:ro
x-expect:
  amqp: {host: "localhost:5672", network: "rabbitmq:5672"}
  management: localhost:15672
  logins: {guest: guest, auditor: auditor-password}
  readers: [auditor]
  routes:
    - {exchange: shop, key: order.paid, queue: orders}
    - {exchange: shop, key: price.changed, queue: prices, keeps: 2}
