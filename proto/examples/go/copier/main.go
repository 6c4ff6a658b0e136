// Copies the topic hello to the topic copies, exactly once.
package main

import (
	"context"
	"log"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

// After these, a new stream begins where the last stored copy has ended. FailedPrecondition: the member is fenced.
var passing = []codes.Code{codes.Unavailable, codes.Unknown, codes.ResourceExhausted, codes.FailedPrecondition}

func main() {
	brokers := strings.Split(os.Args[1], ",")
	for attempt := 0; ; attempt++ {
		err := copyRecords(brokers[attempt%len(brokers)])
		if !slices.Contains(passing, status.Code(err)) {
			log.Fatal(err)
		}
		log.Print(err)
		time.Sleep(500 * time.Millisecond)
	}
}

func copyRecords(broker string) error {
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
	start := &mq.ReceiveStart{Group: "copiers", Topics: []string{"hello"}, Atomic: true}
	stream.Send(&mq.ReceiveRequest{Action: &mq.ReceiveRequest_Start{Start: start}})
	for {
		response, err := stream.Recv() // also says why a Send has failed
		if err != nil {
			return err
		}
		writes := []*mq.TopicRecords{{Topic: "copies", Records: response.Records}}
		request := &mq.ProduceAtomicRequest{Writes: writes, Commit: response.Commit}
		if _, err := mq.NewProducerServiceClient(conn).ProduceAtomic(context.Background(), request); err != nil {
			return err
		}
		stream.Send(&mq.ReceiveRequest{Action: &mq.ReceiveRequest_Processed{Processed: &mq.Processed{}}})
	}
}
