// Runs the records of the topic hello as jobs, eight at a time.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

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

	config := mq.WorkConfig{Group: "workers", Topics: []string{"hello"}, Concurrency: 8, StopTimeout: 20 * time.Second}
	err = client.Work(ctx, config, func(_ context.Context, job mq.Job) error {
		_, err := fmt.Println(job.Offset, string(job.Value))
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
