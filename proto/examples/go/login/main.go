package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"log"
	"os"

	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// login is "user:password", and is sent with every call.
type login string

func (l login) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(l))}, nil
}

func (login) RequireTransportSecurity() bool { return true }

func main() {
	tls, err := credentials.NewClientTLSFromFile(os.Getenv("MQ_CA"), "")
	if err != nil {
		log.Fatal(err)
	}
	user := login(os.Getenv("MQ_USER") + ":" + os.Getenv("MQ_PASSWORD"))
	conn, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(tls), grpc.WithPerRPCCredentials(user))
	if err != nil {
		log.Fatal(err)
	}
	request := &mq.ProduceRequest{Topic: "hello", Records: []*mq.Record{{Value: []byte("from Go")}}}
	response, err := mq.NewProducerServiceClient(conn).Produce(context.Background(), request)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored at offset", response.Partitions[0].BaseOffset)
}
