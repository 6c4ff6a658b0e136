// The driver of the Go library. README.md says what each command does.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"mq"
)

var (
	client    *mq.Client
	topic     = os.Args[2]
	arguments = os.Args[3:]
)

func main() {
	config := mq.Config{DeliveryTimeout: milliseconds(os.Getenv("DELIVERY_TIMEOUT_MS"))}
	if path := os.Getenv("TOKEN_FILE"); path != "" {
		config.Token = func(context.Context) (string, error) {
			token, err := os.ReadFile(path)
			return string(token), err
		}
	}
	if dir := os.Getenv("CERT_DIR"); dir != "" {
		config.TLS = must(mq.LoadTLS(dir+"/ca.crt", dir+"/tls.crt", dir+"/tls.key"))
	}
	client = must(mq.NewClient(config))
	defer client.Close()

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	commands := map[string]func(context.Context){
		"create": create, "send": send, "schedule": schedule, "once": once, "atomic": atomic,
		"read": read, "tail": tail, "consume": consume, "work": work,
	}
	commands[os.Args[1]](ctx)
}

func reason(err error) mq.Reason {
	failure, ok := errors.AsType[*mq.Error](err)
	if !ok || !errors.Is(err, failure.Reason) {
		log.Fatal(err)
	}
	return failure.Reason
}

func check(err error) {
	if err != nil {
		fmt.Println("error", reason(err))
		os.Exit(0)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func milliseconds(text string) time.Duration {
	number, _ := strconv.Atoi(text)
	return time.Duration(number) * time.Millisecond
}

func create(ctx context.Context) {
	for range 2 {
		check(client.CreateTopic(ctx, topic, mq.TopicConfig{Partitions: 3, Configs: map[string]string{"retention.ms": "3600000"}}))
	}
	check(client.CreateQueue(ctx, topic, topic, map[string]string{"attempts.max": "7"}))
}

func send(ctx context.Context) {
	var reporting sync.WaitGroup
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		record := mq.Record{Value: []byte(value)}
		if value == "large" {
			record.Value = make([]byte, 2_000_000)
		}
		var options []mq.SendOption
		if partition, ok := strings.CutPrefix(key, "@"); ok {
			options = append(options, mq.WithPartition(must(strconv.Atoi(partition))))
		} else if key != "-" {
			record.Key = []byte(key)
		}

		began := time.Now()
		pending := client.SendAsync(ctx, topic, record, options...)
		clear(record.Value)
		reporting.Go(func() {
			if position, err := pending.Wait(ctx); err != nil {
				fmt.Println("failed", value, reason(err), time.Since(began).Milliseconds())
			} else {
				fmt.Println("stored", value, position.Partition, position.Offset)
			}
		})
	}
	reporting.Wait()
}

func schedule(ctx context.Context) {
	record := mq.Record{Value: []byte("later"), Headers: []mq.Header{{Key: "mq-priority", Value: []byte("1")}}}
	must(client.Send(ctx, topic, record, mq.WithDelay(time.Minute), mq.WithTTL(2*time.Minute), mq.WithPriority(3)))
}

func once(ctx context.Context) {
	stored := must(client.SendOnce(ctx, arguments[0], topic, mq.Record{Value: []byte(arguments[1])}))
	fmt.Println(stored.Positions[0].Offset, stored.IsRepeat)
}

func atomic(ctx context.Context) {
	stored := must(client.SendAtomic(ctx, mq.Atomic{
		Writes:      []mq.Write{{Topic: topic, Record: mq.Record{Value: []byte("a")}}, {Topic: arguments[0], Record: mq.Record{Value: []byte("b")}}},
		Group:       topic,
		NextOffsets: []mq.Position{{Topic: topic, Offset: 1}},
	}))
	fmt.Println(stored.Positions[0].Offset, stored.Positions[1].Offset)
}

func read(ctx context.Context) {
	number := must(strconv.ParseInt(arguments[1], 10, 64))
	start := mq.AtOffset(number)
	if arguments[0] == "time" {
		start = mq.AtTime(time.UnixMilli(number))
	}
	for reader := must(client.NewReader(ctx, topic, 0, start)); ; {
		record := must(reader.Next(ctx))
		fmt.Println(record.Offset, string(record.Value))
	}
}

func tail(ctx context.Context) {
	consumer := must(client.NewConsumer(ctx, mq.ConsumerConfig{Group: topic, Topics: []string{topic}, Start: mq.Latest()}))
	must(client.Send(ctx, topic, mq.Record{Value: []byte("marker")}))
	check(consumer.Run(ctx, func(_ context.Context, record mq.Record) error {
		fmt.Println(string(record.Value))
		return nil
	}))
}

func handle(ctx context.Context, record mq.Record) string {
	if os.Getenv("HANG") != "" {
		fmt.Println("hanging")
		select {}
	}
	value := strings.ToValidUTF8(string(record.Value), "?")
	time.Sleep(milliseconds(arguments[0]))
	if value == "slow" {
		time.Sleep(13 * time.Second)
	}
	if len(arguments) > 1 {
		client.SendAsync(ctx, arguments[1], record)
	}
	return value
}

func consume(ctx context.Context) {
	config := mq.ConsumerConfig{Group: topic, Topics: []string{topic}, RebalanceTimeout: milliseconds(os.Getenv("PATIENCE_MS"))}
	check(must(client.NewConsumer(ctx, config)).Run(ctx, func(ctx context.Context, record mq.Record) error {
		fmt.Println(handle(ctx, record))
		return nil
	}))
}

func work(ctx context.Context) {
	config := mq.WorkConfig{Group: topic, Topics: []string{topic}, Concurrency: 4, Hold: milliseconds(os.Getenv("PATIENCE_MS"))}
	check(client.Work(ctx, config, func(ctx context.Context, job mq.Job) error {
		switch value := handle(ctx, job.Record); {
		case value == "fail" && job.Attempt == 1:
			return errors.New("a planned failure")
		case value == "later" && job.Attempt == 1:
			return mq.RetryAfter(100*time.Millisecond, nil)
		case value == "reject":
			return mq.Reject(errors.New("no use"))
		default:
			fmt.Println(value, job.Attempt)
			return nil
		}
	}))
}
