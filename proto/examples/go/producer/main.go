// Appends a record to the topic hello.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"time"

	"example/brokers"
	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

func main() {
	cluster := brokers.New(os.Args[1])
	defer cluster.Close()

	// The key makes retries safe for five minutes, so they must end before then.
	record := &mq.Record{Key: []byte("greeting"), Value: []byte("from Go")}
	request := &mq.ProduceOnceRequest{IdempotencyKey: rand.Text(), Topic: "hello", Records: []*mq.Record{record}}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	var response *mq.ProduceOnceResponse
	err := cluster.Retry(ctx, func(conn *grpc.ClientConn) (trailers metadata.MD, err error) {
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		response, err = mq.NewProducerServiceClient(conn).ProduceOnce(attempt, request, grpc.Trailer(&trailers))
		return trailers, err
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored at offset", response.Offsets[0])
}
