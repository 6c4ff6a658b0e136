// Prints partition 0 of the topic hello, without a group.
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

	reader, err := client.NewReader(context.Background(), "hello", 0, mq.Earliest())
	if err != nil {
		log.Fatal(err)
	}
	for {
		record, err := reader.Next(context.Background())
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(record.Offset, string(record.Value))
	}
}
