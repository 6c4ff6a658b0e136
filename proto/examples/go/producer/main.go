// Appends a record to the topic hello.
package main

import (
	"context"
	"fmt"
	"log"

	"mq"
)

func main() {
	client, err := mq.NewClient(mq.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	position, err := client.Send(context.Background(), "hello", mq.Record{Key: []byte("greeting"), Value: []byte("from Go")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored at offset", position.Offset)
}
