package main

import (
	"context"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// natsServer uses a file-backed JetStream work queue with a pull consumer.
type natsServer struct{ js jetstream.JetStream }

func connect(address string) jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(address))))
}

func dialNats(address string) server { return natsServer{connect(address)} }

func (s natsServer) create(ctx context.Context, queue string, replicas int) {
	must(s.js.CreateStream(ctx, jetstream.StreamConfig{Name: queue, Retention: jetstream.WorkQueuePolicy, Replicas: replicas}))
	must(s.js.CreateConsumer(ctx, queue, jetstream.ConsumerConfig{Durable: "workers"}))
}

func (s natsServer) enqueue(ctx context.Context, queue, id string, job []byte) {
	must(s.js.Publish(ctx, queue, job, jetstream.WithMsgID(id)))
}

func (s natsServer) work(ctx context.Context, queue string, prefetch int, handle func([]byte)) {
	consumer := must(connect(s.js.Conn().ConnectedUrl()).Consumer(ctx, queue, "workers"))
	must(consumer.Consume(func(job jetstream.Msg) {
		handle(job.Data())
		must(0, job.Ack())
	}, jetstream.PullMaxMessages(prefetch)))
}
