services:
  rabbitmq:
    image: rabbitmq:4.1
    ports: ["127.0.0.1:5672:5673", "127.0.0.1:15672:15673"]
    volumes:
      - data:/var/lib/rabbitmq
      - ./files/rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
      - ./files/enabled_plugins:/etc/rabbitmq/enabled_plugins:ro
      - ./files/definitions-billing.json:/opt/billing/definitions.json:ro
x-expect:
  amqp: {host: "localhost:5672", network: "rabbitmq:5673"}
  management: localhost:15672
  logins: {billing: billing-password}
  strangers: {guest: guest}
  vhost: billing
  message_bytes_max: 2097152
  routes:
    - {exchange: invoices, key: new, queue: unpaid}
