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
		err := work(brokers[attempt%len(brokers)])
		if status.Code(err) != codes.Unavailable {
			log.Fatal(err)
		}
		log.Print(err)
		time.Sleep(500 * time.Millisecond)
	}
}

func work(broker string) error {
	pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}) // find out that a broker hangs
	conn, err := grpc.NewClient(broker, pings, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := mq.NewQueueServiceClient(conn).StreamingPull(context.Background(), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	// One job at a time, which may take 30 minutes. If this program dies, the job comes again at once.
	start := &mq.StreamingPullStart{Group: "workers", Topics: []string{"hello"}, MaxOutstandingRecords: 1, LockMs: 30 * 60_000}
	stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Start{Start: start}})
	for {
		response, err := stream.Recv() // also says why a Send has failed
		if err != nil {
			return err
		}
		for _, failure := range response.GetAcked().GetFailures() {
			log.Print("a job may run again: ", failure.Error.Message)
		}
		for _, delivery := range response.GetLocked().GetDeliveries() {
			fmt.Println(delivery.Record.Offset, string(delivery.Record.Value))
			accept := &mq.Ack{LockTokens: [][]byte{delivery.LockToken}, Action: mq.AckAction_ACK_ACTION_ACCEPT}
			ack := &mq.StreamingAck{Acks: []*mq.Ack{accept}}
			stream.Send(&mq.StreamingPullRequest{Action: &mq.StreamingPullRequest_Ack{Ack: ack}})
		}
	}
}
