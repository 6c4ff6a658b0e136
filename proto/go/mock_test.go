package mq

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	mqv1 "mq/v1"
)

// These mocks run in the simulated time of testing/synctest, so the speed of the machine has no effect on the tests.

const (
	mockSyncTime    = time.Millisecond
	mockReceiptTime = 50 * time.Millisecond
	// mockHangingPartition is the partition that hangs while mockCluster.isHanging is set.
	mockHangingPartition = 0
)

// A mockCluster has the data that its brokers share. Every topic exists, and all topics have the same partitions.
type mockCluster struct {
	partitionsCount int32
	// link has an element while a frame is on the client's link.
	link chan struct{}

	mu sync.Mutex
	// linkBytesPerSecond and maxRequestBytes are 0 for no limit.
	linkBytesPerSecond int
	maxRequestBytes    int
	isHanging          bool
	// intercept may end a request with an error, before or instead of carrying it out.
	intercept func(broker int, request *mqv1.ProduceManyRequest, stream manyStream) error
	// refuse may return the error for an item.
	refuse func(broker int, partition int32) *mqv1.ItemError

	logs map[int32][]string
	// offsets has the result for each idempotency key, and for each producer identity in a partition.
	offsets                                 map[string]int64
	lastProducerID                          int64
	requestsCount, openCount, mostOpenCount int

	mockJobs
}

type manyStream = grpc.ServerStreamingServer[mqv1.ProduceManyResponse]

type mockBroker struct {
	mqv1.UnimplementedProducerServiceServer
	mqv1.UnimplementedAdminServiceServer
	mqv1.UnimplementedJobServiceServer
	*mockCluster
	index int
}

// startMock returns a cluster with a broker for each of config.Brokers, by default one, and its client.
func startMock(t *testing.T, partitionsCount int32, config Config) (*mockCluster, *Client) {
	cluster := &mockCluster{partitionsCount: partitionsCount, link: make(chan struct{}, 1)}
	cluster.logs = map[int32][]string{}
	cluster.offsets = map[string]int64{}
	cluster.breakStream = make(chan struct{})
	if config.Brokers == nil {
		config.Brokers = []string{"a"}
	}
	config.Logger = slog.New(slog.DiscardHandler)
	client, err := NewClient(config)
	if err != nil {
		t.Fatal(err)
	}

	for index, unused := range client.brokers {
		listener := bufconn.Listen(1 << 20)
		server := grpc.NewServer(grpc.MaxRecvMsgSize(64 << 20))
		mock := &mockBroker{mockCluster: cluster, index: index}
		mqv1.RegisterProducerServiceServer(server, mock)
		mqv1.RegisterAdminServiceServer(server, mock)
		mqv1.RegisterJobServiceServer(server, mock)
		go server.Serve(listener)
		t.Cleanup(server.Stop)

		unused.close()
		dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
		// gRPC's server would close a connection for the client's pings.
		options := append(dialOptions(Config{}), dial, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour}))
		client.brokers[index], _ = newBroker(unused.address, options)
	}
	t.Cleanup(func() {
		_ = client.Close()
		time.Sleep(time.Minute) // lets the goroutines of the mock and of pauses end
	})
	return cluster, client
}

// locked runs a function that reads or changes the cluster.
func (m *mockCluster) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *mockCluster) storedCount() (count int) {
	m.locked(func() {
		for _, log := range m.logs {
			count += len(log)
		}
	})
	return count
}

func (m *mockBroker) DescribeTopic(context.Context, *mqv1.DescribeTopicRequest) (*mqv1.DescribeTopicResponse, error) {
	topic := &mqv1.Topic{TopicId: []byte("id"), PartitionCount: m.partitionsCount}
	for id := range m.partitionsCount {
		topic.Partitions = append(topic.Partitions, &mqv1.Partition{Id: id, LeaderId: 1, Replicas: []*mqv1.Replica{{InSync: true}}})
	}
	return &mqv1.DescribeTopicResponse{Topic: topic}, nil
}

func (m *mockBroker) InitProducer(context.Context, *mqv1.InitProducerRequest) (*mqv1.InitProducerResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastProducerID++
	return &mqv1.InitProducerResponse{ProducerId: m.lastProducerID}, nil
}

func (m *mockBroker) ProduceMany(request *mqv1.ProduceManyRequest, stream manyStream) error {
	sizeBytes := proto.Size(request)
	m.mu.Lock()
	m.requestsCount++
	m.openCount++
	m.mostOpenCount = max(m.mostOpenCount, m.openCount)
	bytesPerSecond, maxBytes, intercept := m.linkBytesPerSecond, m.maxRequestBytes, m.intercept
	m.mu.Unlock()
	defer m.locked(func() { m.openCount-- })

	if maxBytes > 0 && sizeBytes > maxBytes {
		return refuseRequest(stream, ErrTooLarge)
	}
	if err := m.transmit(stream.Context(), sizeBytes, bytesPerSecond); err != nil {
		return err
	}
	if intercept != nil {
		if err := intercept(m.index, request, stream); err != nil {
			return err
		}
	}

	response, hanging := m.carryOut(request)
	if len(response.Batches)+len(response.Calls) > 0 {
		time.Sleep(mockSyncTime)
	} else {
		time.Sleep(mockReceiptTime)
	}
	if err := stream.Send(response); err != nil || len(hanging.Batches)+len(hanging.Calls) == 0 {
		return err
	}
	deadline, _ := stream.Context().Deadline()
	if !sleep(stream.Context(), time.Until(deadline)-100*time.Millisecond) {
		return stream.Context().Err()
	}
	return stream.Send(hanging)
}

func refuseRequest(stream manyStream, reason Reason) error {
	stream.SetTrailer(metadata.Pairs("mq-reason", string(reason)))
	return status.Error(codes.InvalidArgument, "refused")
}

// transmit shares the link evenly between requests, as HTTP/2 does.
func (m *mockCluster) transmit(ctx context.Context, sizeBytes, bytesPerSecond int) error {
	const frameBytes = 4096
	for ; bytesPerSecond > 0 && sizeBytes > 0 && ctx.Err() == nil; sizeBytes -= frameBytes {
		m.link <- struct{}{}
		time.Sleep(time.Duration(min(sizeBytes, frameBytes)) * time.Second / time.Duration(bytesPerSecond))
		<-m.link
	}
	return ctx.Err()
}

// carryOut returns the outcomes that are known at once, and those that the hanging partition gives before the deadline.
func (m *mockBroker) carryOut(request *mqv1.ProduceManyRequest) (prompt, hanging *mqv1.ProduceManyResponse) {
	m.mu.Lock()
	defer m.mu.Unlock()
	prompt = &mqv1.ProduceManyResponse{}
	hanging = &mqv1.ProduceManyResponse{}
	check := func(partition int32) (*mqv1.ProduceManyResponse, *mqv1.ItemError) {
		if m.isHanging && partition == mockHangingPartition {
			return hanging, &mqv1.ItemError{Reason: mqv1.ErrorReason_ERROR_REASON_NO_LEADER, Retriable: true}
		}
		if m.refuse != nil {
			return prompt, m.refuse(m.index, partition)
		}
		return prompt, nil
	}

	for index, batch := range request.Batches {
		response, refused := check(*batch.Partition)
		outcome := &mqv1.BatchOutcome{Index: int32(index), Error: refused}
		if refused == nil {
			producer := batch.Producer
			identity := fmt.Sprint(*batch.Partition, producer.ProducerId, producer.ProducerEpoch, producer.BaseSequence)
			offset, _ := m.store(identity, *batch.Partition, batch.Records)
			stored := &mqv1.ProducedPartition{BaseOffset: offset, RecordCount: int32(len(batch.Records))}
			outcome.Response = &mqv1.ProduceResponse{Partitions: []*mqv1.ProducedPartition{stored}}
		}
		response.Batches = append(response.Batches, outcome)
	}
	for index, call := range request.Calls {
		partition := max(call.Partitions[0], 0)
		response, refused := check(partition)
		outcome := &mqv1.CallOutcome{Index: int32(index), Error: refused}
		if refused == nil {
			offset, isRepeat := m.store("key "+call.IdempotencyKey, partition, call.Records)
			outcome.Response = &mqv1.ProduceOnceResponse{Partitions: []int32{partition}, Offsets: []int64{offset}, IsRepeat: isRepeat}
		}
		response.Calls = append(response.Calls, outcome)
	}
	return prompt, hanging
}

// store keeps only the keys of the records.
func (m *mockCluster) store(identity string, partition int32, records []*mqv1.Record) (offset int64, isRepeat bool) {
	if offset, isRepeat = m.offsets[identity]; isRepeat {
		return offset, true
	}
	m.offsets[identity] = int64(len(m.logs[partition]))
	for _, record := range records {
		m.logs[partition] = append(m.logs[partition], string(record.Key))
	}
	return m.offsets[identity], false
}
