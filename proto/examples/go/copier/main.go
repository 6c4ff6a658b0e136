// Copies the topic hello to the topic copies, exactly once.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"example/brokers"
	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

func main() {
	stopping, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(stopping, restore) // a second signal ends the program at once
	cluster := brokers.New(os.Args[1])
	defer cluster.Close()

	for stopping.Err() == nil {
		err := cluster.Retry(stopping, func(conn *grpc.ClientConn) (metadata.MD, error) { return copyRecords(stopping, conn) })
		if err != nil {
			log.Fatal(err)
		}
	}
}

// copyRecords may be cancelled at any time, because a new stream begins after the last stored copy.
func copyRecords(stopping context.Context, conn *grpc.ClientConn) (metadata.MD, error) {
	ctx, cancel := context.WithCancel(stopping)
	defer cancel()
	stream, err := mq.NewGroupServiceClient(conn).Receive(ctx)
	if err != nil {
		return nil, err
	}
	start := &mq.ReceiveStart{Group: "copiers", Topics: []string{"hello"}, Atomic: true, MaxRecords: 5_000}
	stream.Send(&mq.ReceiveRequest{Action: &mq.ReceiveRequest_Start{Start: start}})

	producer := mq.NewProducerServiceClient(conn)
	for {
		response, err := stream.Recv() // also reports why a Send has failed
		if stopping.Err() != nil {
			return nil, nil
		} else if err != nil {
			return stream.Trailer(), err
		}

		var trailers metadata.MD
		writes := []*mq.TopicRecords{{Topic: "copies", Records: response.Records}}
		request := &mq.ProduceAtomicRequest{Writes: writes, Commit: response.Commit}
		_, err = producer.ProduceAtomic(context.Background(), request, grpc.Trailer(&trailers))
		if brokers.Trailer(trailers, "mq-reason") == "FENCED_EPOCH" {
			return nil, nil // the member has lost the partition, and must join again
		} else if err != nil {
			return trailers, err
		}
		stream.Send(&mq.ReceiveRequest{Action: &mq.ReceiveRequest_Processed{Processed: &mq.Processed{}}})
	}
}
