apiVersion: v2
name: mq
description: A replicated message log and queue server for gRPC, Kafka and AMQP clients
version: 0.16.0
appVersion: 0.16.0
kubeVersion: ">= 1.28.0-0"
