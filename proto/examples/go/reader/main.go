// Prints partition 0 of the topic hello, from an offset on.
package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"os"
	"strconv"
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
	var offset int64
	if len(os.Args) > 2 {
		var err error
		if offset, err = strconv.ParseInt(os.Args[2], 10, 64); err != nil {
			log.Fatal(err)
		}
	}
	brokers := strings.Split(os.Args[1], ",")
	for attempt := 0; ; attempt++ {
		err := read(brokers[attempt%len(brokers)], &offset)
		if status.Code(err) != codes.Unavailable {
			log.Fatal(err)
		}
		log.Print(err)
		time.Sleep(500 * time.Millisecond)
	}
}

func read(broker string, offset *int64) error {
	pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}) // find out that a broker hangs
	conn, err := grpc.NewClient(broker, pings, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	start := &mq.OffsetSpec{Spec: &mq.OffsetSpec_Offset{Offset: *offset}}
	request := &mq.ReadRequest{Topic: "hello", Partitions: []int32{0}, Start: start}
	stream, err := mq.NewConsumerServiceClient(conn).Read(context.Background(), request, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, record := range response.Records {
			fmt.Println(record.Offset, string(record.Value))
		}
		*offset = response.NextOffset
	}
}
