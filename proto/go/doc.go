// Package mq is the Go client of mq, a message log and queue server.
//
// A [Client] sends records and runs consumers and workers. It batches, retries and fails over by itself, and is safe for
// concurrent use. Create one for the whole program:
//
//	client, err := mq.NewClient(mq.Config{}) // 127.0.0.1:9650, or the brokers in MQ_BROKERS
//	if err != nil {
//		return err
//	}
//	defer client.Close()
//
//	if _, err := client.Send(ctx, "mails", mq.Record{Value: []byte("welcome")}); err != nil {
//		return err
//	}
//	return client.Work(ctx, mq.WorkConfig{Group: "mailers", Topics: []string{"mails"}, Concurrency: 8}, deliver)
//
// [Client.Enqueue] returns a handle with a job's status and result, and [Client.Call] waits for that result.
//
// The package mq/v1 has the generated stubs for all other calls, which can use [Client.Conn]. The package mq/mqtest starts a
// broker for a test, and the module mq/mqotel adds OpenTelemetry tracing.
package mq

//go:generate npx --yes @bufbuild/buf@1.76.0 generate
