// Copies the topic hello to the topic copies, exactly once.
package main

import (
	"context"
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

	// What the function returns is stored together with the offset of its input, or not at all.
	config := mq.ConsumerConfig{Group: "copiers", Topics: []string{"hello"}, MaxRecords: 5_000}
	err = client.Process(ctx, config, func(_ context.Context, records []mq.Record) ([]mq.Write, error) {
		var writes []mq.Write
		for _, record := range records {
			writes = append(writes, mq.Write{Topic: "copies", Record: record})
		}
		return writes, nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
