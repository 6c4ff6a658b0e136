// Prints the topic hello as a member of a consumer group.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"sync"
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

	err := cluster.Retry(stopping, func(conn *grpc.ClientConn) (metadata.MD, error) { return consume(stopping, conn) })
	if err != nil {
		log.Fatal(err)
	}
}

func consume(stopping context.Context, conn *grpc.ClientConn) (metadata.MD, error) {
	// A signal half-closes the stream. Cancelling it could lose the last commit.
	stream, err := mq.NewGroupServiceClient(conn).Receive(context.Background())
	if err != nil {
		return nil, err
	}
	start := &mq.ReceiveStart{Group: "readers", Topics: []string{"hello"}, MaxRecords: 100}
	stream.Send(&mq.ReceiveRequest{Action: &mq.ReceiveRequest_Start{Start: start}})

	var busy sync.Mutex
	unregister := context.AfterFunc(stopping, func() {
		busy.Lock()
		defer busy.Unlock()
		stream.CloseSend()
	})
	defer unregister()

	for {
		response, err := stream.Recv() // also reports why a Send has failed
		if err == io.EOF {
			return nil, nil
		} else if err != nil {
			return stream.Trailer(), err
		}
		busy.Lock()
		if stopping.Err() == nil {
			stream.Send(process(stopping, response))
		}
		busy.Unlock()
	}
}

// process returns the request that commits the finished records.
func process(stopping context.Context, response *mq.ReceiveResponse) *mq.ReceiveRequest {
	for _, record := range response.Records {
		fmt.Println(record.Offset, string(record.Value))
		if stopping.Err() != nil {
			offset := &mq.CommittedOffset{TopicPartition: response.TopicPartition, NextOffset: record.Offset + 1}
			commit := &mq.CommitOffsets{Offsets: []*mq.CommittedOffset{offset}}
			return &mq.ReceiveRequest{Action: &mq.ReceiveRequest_Commit{Commit: commit}}
		}
	}
	return &mq.ReceiveRequest{Action: &mq.ReceiveRequest_Processed{Processed: &mq.Processed{}}}
}
