// Prints the topic hello as a member of a consumer group.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"mq"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := mq.NewClient(mq.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	consumer, err := client.NewConsumer(ctx, mq.ConsumerConfig{Group: "readers", Topics: []string{"hello"}})
	if err != nil {
		log.Fatal(err)
	}
	err = consumer.Run(ctx, func(_ context.Context, record mq.Record) error {
		_, err := fmt.Println(record.Offset, string(record.Value))
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
