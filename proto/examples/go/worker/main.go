package main

import (
	"context"
	"fmt"
	"log"
	"os"

	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func main() {
	conn, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	stream, err := mq.NewQueueServiceClient(conn).StreamingPull(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	start := &mq.StreamingPullStart{Group: "workers", Topics: []string{"hello"}, MaxOutstandingRecords: 10}
	stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Start{Start: start}})
	for {
		response, err := stream.Recv() // also says why a Send has failed
		if err != nil {
			log.Fatal(err)
		}
		for _, delivery := range response.GetLocked().GetDeliveries() {
			fmt.Println(delivery.Record.Offset, string(delivery.Record.Value))
			accept := &mq.Ack{LockTokens: [][]byte{delivery.LockToken}, Action: mq.AckAction_ACK_ACTION_ACCEPT}
			ack := &mq.StreamingAck{Acks: []*mq.Ack{accept}}
			stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Ack{Ack: ack}})
		}
	}
}
