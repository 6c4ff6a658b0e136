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
	stream, err := mq.NewGroupServiceClient(conn).Consume(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	subscribe := &mq.Subscribe{Group: "readers", Topics: []string{"hello"}}
	stream.Send(&mq.ConsumeRequest{Action: &mq.ConsumeRequest_Subscribe{Subscribe: subscribe}})
	for {
		response, err := stream.Recv() // also says why a Send has failed
		if err != nil {
			log.Fatal(err)
		}
		if fetched := response.GetFetched(); fetched.GetError() != nil {
			log.Fatal(fetched.Error.Message)
		} else if fetched != nil {
			for _, record := range fetched.Records {
				fmt.Println(record.Offset, string(record.Value))
			}
			offset := &mq.CommittedOffset{TopicPartition: fetched.TopicPartition, NextOffset: fetched.NextOffset}
			commit := &mq.CommitOffsets{Offsets: []*mq.CommittedOffset{offset}}
			stream.Send(&mq.ConsumeRequest{Action: &mq.ConsumeRequest_Commit{Commit: commit}})
		}
	}
}
