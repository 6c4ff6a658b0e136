services:
  rabbit:
    image: rabbitmq:3.13-management-alpine
    hostname: rabbit
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:8080:15672"]
    mem_limit: 256m
    environment:
      RABBITMQ_ERLANG_COOKIE: SWQOKODSQALRPCLNMEQG
      RABBITMQ_NODENAME: rabbit@rabbit
      RABBITMQ_DEFAULT_USER: celery
      RABBITMQ_DEFAULT_PASS: "p@ss:w/rd $$1"
      RABBITMQ_DEFAULT_VHOST: tasks
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: -rabbit consumer_timeout 36000000
    volumes: ["data:/var/lib/rabbitmq/mnesia"]
x-expect:
  amqp: {host: "localhost:5673", network: "rabbit:5672"}
  management: localhost:8080
  logins: {celery: "p@ss:w/rd $$1"}
  strangers: {guest: guest}
  vhost: tasks
