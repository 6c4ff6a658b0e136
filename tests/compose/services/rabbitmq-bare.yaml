# Nothing in this service tells mq which image it replaces, or who may log in.
services:
  rabbitmq:
    image: rabbitmq:4-management
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
x-expect:
  amqp: {host: "localhost:5672", network: "rabbitmq:5672"}
  management: localhost:15672
  logins: {guest: guest}
  strangers: {admin: admin}
x-starts:
  - &without-login
    refused: [MQ__SECURITY__INITIAL_PASSWORD, MQ__SECURITY__ALLOW_ANONYMOUS=true]
  - *without-login
  - change: {environment: {RABBITMQ_DEFAULT_USER: guest, RABBITMQ_DEFAULT_PASS: guest}}
  # The volume has a user now.
  - {}
