package main

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	mq "jobs/gen/mq/v1"
)

// mqServer makes the calls that the manual recommends, through generated stubs.
type mqServer struct{ conn *grpc.ClientConn }

func dial(address string) *grpc.ClientConn {
	return must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))
}

func dialMq(address string) server { return mqServer{dial(address)} }

// create relies on the default replication factor, which is 3 on three brokers.
func (s mqServer) create(ctx context.Context, queue string, _ int) {
	must(mq.NewAdminServiceClient(s.conn).CreateTopic(ctx, &mq.CreateTopicRequest{Topic: queue}))
}

func (s mqServer) enqueue(ctx context.Context, queue, id string, job []byte) {
	producer, records := mq.NewProducerServiceClient(s.conn), []*mq.Record{{Value: job}}
	if id == "" {
		must(producer.Produce(ctx, &mq.ProduceRequest{Topic: queue, Records: records}))
	} else {
		must(producer.ProduceOnce(ctx, &mq.ProduceOnceRequest{IdempotencyKey: id, Topic: queue, Records: records}))
	}
}

func (s mqServer) work(ctx context.Context, queue string, prefetch int, handle func([]byte)) {
	ctx = metadata.AppendToOutgoingContext(context.WithoutCancel(ctx), "mq-keep-locks", "true")
	stream := must(mq.NewQueueServiceClient(dial(s.conn.Target())).StreamingPull(ctx))
	start := &mq.StreamingPullStart{Group: "workers", Topics: []string{queue}, MaxOutstandingRecords: int32(prefetch)}
	must(0, stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Start{Start: start}}))
	must(stream.Recv())
	go func() {
		for {
			for _, delivery := range must(stream.Recv()).GetLocked().GetDeliveries() {
				handle(delivery.Record.Value)
				acks := []*mq.Ack{{LockTokens: [][]byte{delivery.LockToken}, Action: mq.AckAction_ACK_ACTION_ACCEPT}}
				must(0, stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Ack{Ack: &mq.StreamingAck{Acks: acks}}}))
			}
		}
	}()
}
