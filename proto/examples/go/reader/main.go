// Prints partition 0 of the topic hello, from an offset on.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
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

	var offset int64
	if len(os.Args) > 2 {
		var err error
		if offset, err = strconv.ParseInt(os.Args[2], 10, 64); err != nil {
			log.Fatal(err)
		}
	}
	err := cluster.Retry(stopping, func(conn *grpc.ClientConn) (metadata.MD, error) { return read(stopping, conn, &offset) })
	if stopping.Err() == nil {
		log.Fatal(err)
	}
}

func read(stopping context.Context, conn *grpc.ClientConn, offset *int64) (metadata.MD, error) {
	start := &mq.OffsetSpec{Spec: &mq.OffsetSpec_Offset{Offset: *offset}}
	request := &mq.ReadRequest{Topic: "hello", Partitions: []int32{0}, Start: start}
	stream, err := mq.NewConsumerServiceClient(conn).Read(stopping, request)
	if err != nil {
		return nil, err
	}
	for {
		response, err := stream.Recv()
		if stopping.Err() != nil {
			return nil, nil
		} else if err != nil {
			return stream.Trailer(), err
		}
		for _, record := range response.Records {
			fmt.Println(record.Offset, string(record.Value))
		}
		*offset = response.NextOffset
	}
}
