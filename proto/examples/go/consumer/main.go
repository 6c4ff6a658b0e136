package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"os"
	"strings"
	"time"

	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

func main() {
	brokers := strings.Split(os.Args[1], ",")
	for attempt := 0; ; attempt++ {
		err := consume(brokers[attempt%len(brokers)])
		if status.Code(err) != codes.Unavailable {
			log.Fatal(err)
		}
		log.Print(err)
		time.Sleep(500 * time.Millisecond)
	}
}

func consume(broker string) error {
	pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}) // find out that a broker hangs
	conn, err := grpc.NewClient(broker, pings, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := mq.NewGroupServiceClient(conn).Receive(context.Background(), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	start := &mq.ReceiveStart{Group: "readers", Topics: []string{"hello"}}
	stream.Send(&mq.ReceiveRequest{Action: &mq.ReceiveRequest_Start{Start: start}})
	for {
		response, err := stream.Recv() // also says why a Send has failed
		if err != nil {
			return err
		}
		for _, record := range response.Records {
			fmt.Println(record.Offset, string(record.Value))
		}
		stream.Send(&mq.ReceiveRequest{Action: &mq.ReceiveRequest_Processed{Processed: &mq.Processed{}}})
	}
}
