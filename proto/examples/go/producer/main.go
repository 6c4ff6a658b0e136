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
	record := &mq.Record{Key: []byte("greeting"), Value: []byte("from Go")}
	request := &mq.ProduceRequest{Topic: "hello", Records: []*mq.Record{record}}
	response, err := mq.NewProducerServiceClient(conn).Produce(context.Background(), request)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored at offset", response.Partitions[0].BaseOffset)
}
