// The driver of the Go library. README.md says what each command does.
package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"mq"
	"mq/mqotel"
	"mq/mqtest"
)

var (
	client, other *mq.Client
	topic         = os.Args[2]
	arguments     = os.Args[3:]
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
	if os.Getenv("TRACE") != "" {
		otel.SetTracerProvider(sdktrace.NewTracerProvider())
		config.SendHook = mqotel.SendHook
		config.HandlerHook = mqotel.HandlerHook
	}
	client = must(mq.NewClient(config))
	other = must(mq.NewClient(config))
	defer client.Close()

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	commands := map[string]func(context.Context){
		"create": create, "send": send, "schedule": schedule, "once": once, "atomic": atomic,
		"read": read, "tail": tail, "consume": consume, "work": work, "schedules": schedules, "obey": obeyMain,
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

// running is the context of the workers and consumers that the scenario starts.
var running, stopRunning = context.WithCancel(context.Background())

type ambientKey struct{}

func obeyMain(ctx context.Context) {
	check(obey(ctx, "main", mq.Job{}))
	os.Exit(0)
}

// connect greets the scenario, whose address is in the place of the topic.
func connect(greeting string) (net.Conn, *bufio.Scanner) {
	conn := must(net.Dial("tcp", topic))
	fmt.Fprintln(conn, greeting)
	return conn, bufio.NewScanner(conn)
}

// obey returns the result of a handler.
func obey(ctx context.Context, greeting string, job mq.Job) error {
	conn, lines := connect(greeting)
	defer conn.Close()

	for lines.Scan() {
		switch step, rest, _ := strings.Cut(lines.Text(), " "); step {
		case "fail":
			return errors.New(rest)
		case "postpone":
			return mq.Postpone(milliseconds(rest))
		case "return":
			text, count, _ := strings.Cut(rest, " ")
			job.SetResult([]byte(strings.Repeat(text, must(strconv.Atoi(count)))))
			return nil
		default:
			fmt.Fprintln(conn, perform(ctx, job, step, strings.Fields(rest)))
		}
	}
	return nil
}

func reply(err error) string {
	if err != nil {
		return "failed " + string(reason(err))
	}
	return "ok"
}

func perform(ctx context.Context, job mq.Job, step string, words []string) string {
	switch step {
	case "caller":
		go runCaller(context.WithoutCancel(ctx))
	case "ambient":
		if _, hasMetadata := metadata.FromOutgoingContext(ctx); hasMetadata || ctx.Value(ambientKey{}) != nil {
			return "set"
		}
		return "unset"
	case "send":
		return reply(sendAs(ctx, words[0], words[1], words[2]))
	case "once":
		return sendOnce(ctx, words[0], words[1], words[2], milliseconds(words[3]))
	case "flush":
		return reply(client.Flush(ctx))
	case "close":
		return reply(client.Close())
	case "bytes":
		must(client.Send(ctx, words[0], mq.Record{Value: []byte{0, 1, 2, 3, 4, 5}[1:5]}))
		return "1"
	case "trace":
		return trace.SpanContextFromContext(ctx).TraceID().String()
	case "broker":
		return mqtest.Start(&lastingTest, nil).Address
	case "work":
		go func() { printEnd(words[0], workRemotely(words)) }()
	case "consume":
		go func() { printEnd(words[0], consumeRemotely(words)) }()
	case "process":
		go func() { printEnd(words[0], process(words)) }()
	case "stop":
		stopRunning()
	case "signal":
		<-ctx.Done()
		return map[error]string{
			mq.ErrJobLost: "lost", mq.ErrJobTimedOut: "timed-out", mq.ErrJobCancelled: "cancelled", mq.ErrWorkerStopping: "stopping",
		}[context.Cause(ctx)]
	case "extend":
		return reply(job.Extend(ctx, milliseconds(words[0])))
	case "id":
		return cmp.Or(job.ID(), "-")
	case "progress":
		job.Progress(words[0])
	case "echo":
		go func() { printEnd(words[0], echo(words[0])) }()
	default:
		answer, err := performJobStep(ctx, step, words)
		return jobReply(answer, err)
	}
	return "ok"
}

// latestJob is the handle that "^" stands for.
var latestJob struct {
	sync.Mutex
	handle mq.JobHandle
}

func performJobStep(ctx context.Context, step string, words []string) (string, error) {
	if step == "wait" || step == "result" || step == "call" {
		limited, cancel := context.WithTimeout(ctx, milliseconds(words[2]))
		defer cancel()
		ctx = limited
	}

	switch step {
	case "enqueue":
		return enqueue(ctx, words)
	case "status":
		job := jobHandle(words)
		if len(words) > 2 {
			job = job.InGroup(words[2])
		}
		status, err := job.Status(ctx)
		return statusText(status), err
	case "wait":
		status, err := jobHandle(words).Wait(ctx)
		return statusText(status), err
	case "result":
		result, err := jobHandle(words).Result(ctx)
		return resultText(result), err
	case "call":
		result, err := client.Call(ctx, words[0], mq.Record{Value: []byte(words[1])})
		return resultText(result), err
	case "calls":
		return callMany(ctx, words[0], must(strconv.Atoi(words[1]))), nil
	case "cancel":
		isCancelled, err := jobHandle(words).Cancel(ctx)
		return fmt.Sprint(isCancelled), err
	case "reschedule":
		return "ok", jobHandle(words).Reschedule(ctx, milliseconds(words[2]))
	default:
		return "", fmt.Errorf("unknown step %s", step)
	}
}

func jobReply(answer string, err error) string {
	if failed, ok := errors.AsType[*mq.JobFailedError](err); ok {
		return "failed JOB_FAILED " + statusText(failed.Status)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "failed TIMEOUT"
	}
	if err != nil {
		return reply(err)
	}
	return answer
}

func jobHandle(words []string) mq.JobHandle {
	if words[1] != "^" {
		return client.Job(words[0], words[1])
	}
	latestJob.Lock()
	defer latestJob.Unlock()
	return latestJob.handle
}

func enqueue(ctx context.Context, words []string) (string, error) {
	var options []mq.JobOption
	if words[1] != "-" {
		options = append(options, mq.WithID(words[1]))
	}
	if delay := milliseconds(words[3]); delay > 0 {
		options = append(options, mq.WithDelay(delay))
	}
	if len(words) > 4 {
		options = append(options, mq.WithReplace())
	}

	job, err := client.Enqueue(ctx, words[0], mq.Record{Value: []byte(words[2])}, options...)
	if err != nil {
		return "", err
	}
	latestJob.Lock()
	defer latestJob.Unlock()
	latestJob.handle = job
	return fmt.Sprint(job.Partition, job.Offset, job.Existed), nil
}

func callMany(ctx context.Context, topic string, count int) string {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	matches := make(chan struct{}, count)
	var callers sync.WaitGroup
	for number := range count {
		callers.Go(func() {
			value := strconv.Itoa(number)
			if result, err := client.Call(ctx, topic, mq.Record{Value: []byte(value)}); err != nil {
				log.Print(err)
			} else if string(result) == value {
				matches <- struct{}{}
			}
		})
	}
	callers.Wait()
	return strconv.Itoa(len(matches))
}

func echo(topic string) error {
	config := mq.WorkConfig{Group: topic, Topics: []string{topic}, Concurrency: 4}
	return client.Work(running, config, func(_ context.Context, job mq.Job) error {
		job.SetResult(job.Value)
		return nil
	})
}

func statusText(s mq.JobStatus) string {
	return fmt.Sprintf("%s|%d|%d|%s|%s|%d|%s|%s",
		s.State, s.Position.Offset, s.Attempt, s.Worker, s.Progress, epochMs(s.DueAt), resultText(s.Result), s.Error)
}

func resultText(result []byte) string {
	if result == nil {
		return "none"
	}
	return "=" + string(result)
}

// runCaller has a context like that of a web request.
func runCaller(ctx context.Context) {
	ctx, cancel := context.WithCancel(context.WithValue(ctx, ambientKey{}, true))
	defer cancel()
	ctx, span := otel.Tracer("driver").Start(ctx, "caller", trace.WithNewRoot())
	defer span.End()
	check(obey(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer wrong"), "caller", mq.Job{}))
}

func sendOnce(ctx context.Context, topic, key, value string, delay time.Duration) string {
	var options []mq.SendOption
	if delay > 0 {
		options = append(options, mq.WithDelay(delay))
	}
	stored, err := client.SendOnce(ctx, key, topic, mq.Record{Value: []byte(value)}, options...)
	if err != nil {
		return reply(err)
	}
	return fmt.Sprint(stored.Positions[0].Partition, stored.Positions[0].Offset, stored.IsRepeat)
}

func sendAs(ctx context.Context, topic, value, how string) (err error) {
	record := mq.Record{Value: []byte(value)}
	switch how {
	case "wait":
		_, err = client.Send(ctx, topic, record)
	case "callback":
		pending := client.SendAsync(ctx, topic, record)
		var waiting sync.WaitGroup
		waiting.Go(func() { _, err = pending.Wait(ctx) })
		waiting.Wait()
	case "forget", "success":
		client.SendAsync(ctx, topic, record)
	case "other":
		other.SendAsync(ctx, topic, record)
	case "once":
		_, err = client.SendOnce(ctx, value, topic, record)
	case "atomic":
		_, err = client.SendAtomic(ctx, mq.Atomic{Writes: []mq.Write{{Topic: topic, Record: record}}})
	}
	return err
}

func workRemotely(words []string) error {
	config := mq.WorkConfig{
		Group:       words[0],
		Topics:      words[:1],
		Concurrency: int32(must(strconv.Atoi(words[1]))),
		Hold:        milliseconds(words[2]),
		StopTimeout: milliseconds(words[3]),
	}
	return client.Work(running, config, func(ctx context.Context, job mq.Job) error {
		fence := job.FencingToken
		return obey(ctx, fmt.Sprintf("job %s %s %d %d %d", job.Topic, job.Value, job.Attempt, fence.Epoch, fence.Number), job)
	})
}

func consumeRemotely(words []string) error {
	config := mq.ConsumerConfig{Group: words[0], Topics: words[:1]}
	if len(words) > 1 {
		config.OnError = askForRecovery
	}
	consumer, err := client.NewConsumer(running, config)
	if err != nil {
		return err
	}
	return consumer.Run(running, func(ctx context.Context, record mq.Record) error {
		return obey(ctx, fmt.Sprintf("record %s %s", record.Topic, record.Value), mq.Job{})
	})
}

func askForRecovery(_ context.Context, record mq.Record, err error, failuresCount int) mq.Recovery {
	conn, lines := connect(fmt.Sprintf("failure %s %s %d %v", record.Topic, record.Value, failuresCount, err))
	defer conn.Close()

	lines.Scan()
	switch decision, rest, _ := strings.Cut(lines.Text(), " "); decision {
	case "retry":
		return mq.RetryRecord(milliseconds(rest))
	case "skip":
		return mq.SkipRecord()
	case "dead":
		return mq.DeadLetterRecord(rest)
	default:
		return mq.StopConsumer()
	}
}

func process(words []string) error {
	config := mq.ConsumerConfig{Group: words[0], Topics: words[:1]}
	return client.Process(running, config, func(_ context.Context, records []mq.Record) ([]mq.Write, error) {
		var writes []mq.Write
		for _, record := range records {
			zeros := make([]byte, must(strconv.Atoi(string(record.Value))))
			writes = append(writes, mq.Write{Topic: words[1], Record: mq.Record{Value: zeros}})
		}
		return writes, nil
	})
}

func printEnd(topic string, err error) {
	if failed, ok := errors.AsType[*mq.RecordError](err); ok {
		fmt.Println("ended", topic, failed.Partition, failed.Offset, err)
	} else if err != nil {
		fmt.Println("ended", topic, reason(err))
	} else {
		fmt.Println("ended", topic)
	}
}

// An endlessTest keeps its cleanups, and never runs them.
type endlessTest struct {
	testing.TB
	cleanups []func()
}

var lastingTest endlessTest

func (t *endlessTest) Helper()                             {}
func (t *endlessTest) TempDir() string                     { return must(os.MkdirTemp("", "")) }
func (t *endlessTest) Cleanup(cleanup func())              { t.cleanups = append(t.cleanups, cleanup) }
func (t *endlessTest) Fatal(values ...any)                 { log.Fatal(values...) }
func (t *endlessTest) Fatalf(format string, values ...any) { log.Fatalf(format, values...) }
