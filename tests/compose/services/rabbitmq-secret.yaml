services:
  queue:
    image: rabbitmq:3.8-management
    read_only: true
    cap_drop: [ALL]
    ports: ["127.0.0.1:5672:5672"]
    environment:
      RABBITMQ_DEFAULT_USER: service
      RABBITMQ_DEFAULT_PASS_FILE: /run/secrets/password
      RABBITMQ_DEFAULT_VHOST: /
    secrets: [password]
    volumes: ["data:/var/lib/rabbitmq"]
secrets:
  password:
    file: ./files/password.txt
x-expect:
  amqp: {host: "localhost:5672", network: "queue:5672"}
  logins: {service: from-a-secret-file}
  strangers: {guest: guest}
