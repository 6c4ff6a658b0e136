package mq

import (
	"context"
	"encoding/base64"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	mqv1 "mq/v1"
)

// flowControlBytes is the size of the HTTP/2 flow-control windows.
const flowControlBytes = 4 << 20

// A Client is a connection to a cluster. It uses one broker at a time, and turns to the next when that one fails. It is safe
// for concurrent use.
type Client struct {
	config  Config
	brokers []*broker
	// preferred is the index of the broker at which a request begins.
	preferred atomic.Int32
	producer  *producer
	enqueuer  *enqueuer
	waits     *waits
	names     *uniqueNames
	// ledger has the sends that belong to no handler.
	ledger ledger

	// lifetime ends when the client is closed.
	lifetime context.Context
	end      context.CancelFunc
}

// NewClient checks the config. Connections are opened when they are first needed.
func NewClient(config Config) (*Client, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}

	c := &Client{config: config}
	c.lifetime, c.end = context.WithCancel(context.Background())
	c.producer = newProducer(c)
	c.enqueuer = &enqueuer{client: c, topics: map[string]*jobTopic{}}
	c.waits = &waits{client: c, hasArrivals: make(chan struct{}, 1)}
	c.names = newUniqueNames()
	for _, address := range config.Brokers {
		broker, err := newBroker(address, dialOptions(config))
		if err != nil {
			c.disconnect()
			return nil, err
		}
		c.brokers = append(c.brokers, broker)
	}
	return c, nil
}

func dialOptions(config Config) []grpc.DialOption {
	security := insecure.NewCredentials()
	if config.TLS != nil {
		security = credentials.NewTLS(config.TLS)
	}

	// By default, gRPC would wait for up to two minutes before it tries a broker again.
	pauses := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	return []grpc.DialOption{
		grpc.WithTransportCredentials(security),
		grpc.WithNoProxy(),
		// With adaptive windows, gRPC would answer most responses with a ping.
		grpc.WithStaticStreamWindowSize(flowControlBytes),
		grpc.WithStaticConnWindowSize(flowControlBytes),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 5 * time.Second}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	}
}

// Close waits for unconfirmed records for up to Config.Timeout, and closes the connections. It returns the first failure of a
// send outside handlers that neither [Pending.Wait] nor [Client.Flush] has returned. Stop consumers and workers first, or their
// last records are delivered again. Waits for jobs end with [ErrClosed].
func (c *Client) Close() error {
	giveUp := time.AfterFunc(c.config.Timeout, c.end)
	defer giveUp.Stop()
	defer c.disconnect()

	c.producer.close()
	return c.ledger.outcome().asError()
}

func (c *Client) disconnect() {
	c.end()
	for _, broker := range c.brokers {
		broker.close()
	}
}

// Conn returns a connection for the generated stubs in mq/v1. Its calls have the metadata of their contexts, except
// that they are always authenticated as the client. They are not retried.
func (c *Client) Conn() grpc.ClientConnInterface { return stubConn{c} }

type stubConn struct{ client *Client }

func (s stubConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return s.client.newLongRetry().invoke(withoutLogin(ctx), method, request, response, options...).asError()
}

func (s stubConn) NewStream(ctx context.Context, kind *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := s.client.newLongRetry().newStream(withoutLogin(ctx), kind, method, options...)
	return stream, err.asError()
}

// withoutLogin removes credentials that the caller forwards to other services. A broker would take them for the client's.
func withoutLogin(ctx context.Context) context.Context {
	headers, _ := metadata.FromOutgoingContext(ctx)
	headers.Delete("authorization")
	return metadata.NewOutgoingContext(ctx, headers)
}

// withoutValues ends with its context, but hides the caller's gRPC metadata and other values from the client's own calls.
type withoutValues struct{ context.Context }

func (withoutValues) Value(any) any { return nil }

// AfterFunc spares each derived context a goroutine.
func (w withoutValues) AfterFunc(f func()) func() bool { return context.AfterFunc(w.Context, f) }

// authorize adds the client's credentials to a request.
func (c *Client) authorize(ctx context.Context) (context.Context, *Error) {
	if c.config.User != "" {
		login := base64.StdEncoding.EncodeToString([]byte(c.config.User + ":" + c.config.Password))
		return metadata.AppendToOutgoingContext(ctx, "authorization", "Basic "+login), nil
	}
	if c.config.Token == nil {
		return ctx, nil
	}

	token, err := c.config.Token(withoutValues{ctx})
	if err != nil {
		return nil, &Error{Reason: errTokenFailed, Message: "the token function failed: " + err.Error(), Transient: true, cause: err}
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+strings.TrimSpace(token)), nil
}

// TopicConfig describes a new topic. Zero values stand for the cluster's defaults.
type TopicConfig struct {
	Partitions, Replicas int32
	// Configs has topic configs, such as "retention.ms".
	Configs map[string]string
}

// CreateTopic creates a topic. An existing one is left unchanged, and is an error if it lacks these settings.
func (c *Client) CreateTopic(ctx context.Context, topic string, config TopicConfig) error {
	request := &mqv1.CreateTopicRequest{
		Topic:             topic,
		PartitionCount:    config.Partitions,
		ReplicationFactor: config.Replicas,
		Configs:           config.Configs,
	}
	err := c.call(ctx, mqv1.AdminService_CreateTopic_FullMethodName, request, new(mqv1.CreateTopicResponse))
	if err != nil && err.Reason == errTopicExists {
		return nil
	}
	return err.asError()
}

// CreateQueue creates a group's queue on a topic if there is none, and sets these queue configs, such as "attempts.max".
func (c *Client) CreateQueue(ctx context.Context, group, topic string, configs map[string]string) error {
	request := &mqv1.ConfigureQueueRequest{Topic: topic, Group: group, Set: configs}
	return c.call(ctx, mqv1.QueueService_ConfigureQueue_FullMethodName, request, new(mqv1.ConfigureQueueResponse)).asError()
}

// PartitionCount returns the number of partitions of a topic.
func (c *Client) PartitionCount(ctx context.Context, topic string) (int, error) {
	var response mqv1.DescribeTopicResponse
	err := c.call(ctx, mqv1.AdminService_DescribeTopic_FullMethodName, &mqv1.DescribeTopicRequest{Topic: topic}, &response)
	return int(response.Topic.GetPartitionCount()), err.asError()
}
