package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

var passing = []codes.Code{codes.Unavailable, codes.Unknown, codes.DeadlineExceeded, codes.ResourceExhausted}

func main() {
	record := &mq.Record{Key: []byte("greeting"), Value: []byte("from Go")}
	// With its key, the request may be sent any number of times.
	request := &mq.ProduceOnceRequest{IdempotencyKey: rand.Text(), Topic: "hello", Records: []*mq.Record{record}}
	brokers := strings.Split(os.Args[1], ",")
	for attempt := 0; ; attempt++ {
		response, err := produce(brokers[attempt%len(brokers)], request)
		if err == nil {
			fmt.Println("stored at offset", response.Offsets[0])
			return
		}
		if attempt == 20 || !slices.Contains(passing, status.Code(err)) {
			log.Fatal(err)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func produce(broker string, request *mq.ProduceOnceRequest) (*mq.ProduceOnceResponse, error) {
	conn, err := grpc.NewClient(broker, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return mq.NewProducerServiceClient(conn).ProduceOnce(ctx, request)
}
