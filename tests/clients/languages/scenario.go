// The steps of the scenario in Go. steps.rs says what each must do and print.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"os"
	"strconv"
	"strings"
	"time"

	mq "example/gen/mq/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

var (
	ctx         = context.Background()
	conns       = connect(os.Args[1])
	topic, args = os.Args[2], os.Args[4:]
	admin       = mq.NewAdminServiceClient(conns[0])
	producer    = mq.NewProducerServiceClient(conns[0])
	consumer    = mq.NewConsumerServiceClient(conns[0])
	groups      = mq.NewGroupServiceClient(conns[0])
)

func main() {
	map[string]func(){
		"create": create, "produce": produce, "stream": stream, "read": read,
		"member": member, "commit": commit, "errors": errors, "retry": retry,
	}[os.Args[3]]()
}

func connect(brokers string) (conns []*grpc.ClientConn) {
	for broker := range strings.SplitSeq(brokers, ",") {
		conns = append(conns, must(grpc.NewClient(broker, grpc.WithTransportCredentials(insecure.NewCredentials()))))
	}
	return conns
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// responses yields what a stream receives. It panics if the stream fails, so the errors of Send need no check.
func responses[T any](stream interface{ Recv() (T, error) }) iter.Seq[T] {
	return func(yield func(T) bool) {
		for {
			if response, err := stream.Recv(); err == io.EOF || !yield(must(response, err)) {
				return
			}
		}
	}
}

func numbered(number int) *mq.ProduceRequest {
	records := []*mq.Record{{Value: []byte(strconv.Itoa(number))}}
	return &mq.ProduceRequest{Topic: topic, Partition: proto.Int32(0), Records: records}
}

func create() {
	configs := map[string]string{"retention.ms": "3600000"}
	request := &mq.CreateTopicRequest{Topic: topic, PartitionCount: 3, Configs: configs}
	fmt.Printf("%x\n", must(admin.CreateTopic(ctx, request)).Topic.TopicId)
}

func produce() {
	records := []*mq.Record{
		{Key: []byte("a"), Value: []byte{0, 255}, Headers: []*mq.Header{{Key: "h", Value: []byte("1")}, {Key: "h"}}},
		{Key: []byte("b"), Value: []byte{}},
		{Key: []byte("a")},
	}
	for _, result := range must(producer.Produce(ctx, &mq.ProduceRequest{Topic: topic, Records: records})).Partitions {
		fmt.Println(result.TopicPartition.Partition, result.BaseOffset, result.RecordCount)
	}
}

func stream() {
	stream := must(producer.ProduceStream(ctx))
	go func() {
		for n := range 100 {
			stream.Send(&mq.ProduceStreamRequest{CorrelationId: int64(1000 + n), Request: numbered(n)})
		}
		stream.CloseSend()
	}()
	for response := range responses(stream) {
		if response.Error != nil {
			panic(response)
		}
		fmt.Println(response.CorrelationId, response.Response.Partitions[0].BaseOffset)
	}
}

func read() {
	show := func(bytes []byte) string {
		if bytes == nil {
			return "null"
		}
		return fmt.Sprintf("0x%x", bytes)
	}
	number := must(strconv.ParseInt(args[1], 10, 64))
	start := &mq.OffsetSpec{Spec: &mq.OffsetSpec_Offset{Offset: number}}
	if args[0] == "time" {
		start.Spec = &mq.OffsetSpec_Time{Time: timestamppb.New(time.UnixMilli(number))}
	}
	stop := &mq.OffsetSpec{Spec: &mq.OffsetSpec_Anchor{Anchor: mq.Anchor_ANCHOR_LATEST}}
	for response := range responses(must(consumer.Read(ctx, &mq.ReadRequest{Topic: topic, Start: start, Stop: stop}))) {
		for _, record := range response.Records {
			words := []any{record.Offset, show(record.Key), show(record.Value)}
			for _, header := range record.Headers {
				words = append(words, header.Key+"="+show(header.Value))
			}
			fmt.Println(words...)
		}
	}
}

func member() {
	stream := must(groups.Consume(ctx))
	timeoutMs := int32(must(strconv.Atoi(args[1])))
	subscribe := &mq.Subscribe{Group: topic, Topics: []string{topic}, MemberId: args[0], SessionTimeoutMs: timeoutMs}
	stream.Send(&mq.ConsumeRequest{Action: &mq.ConsumeRequest_Subscribe{Subscribe: subscribe}})
	for response := range responses(stream) {
		fetched, committed := response.GetFetched(), response.GetCommitted()
		if fetched.GetError() != nil || committed.GetError() != nil {
			panic(response)
		}
		if committed != nil {
			fmt.Println("committed", committed.CorrelationId)
		}
		for _, record := range fetched.GetRecords() {
			fmt.Println(fetched.TopicPartition.Partition, record.Offset, string(record.Value))
			if string(record.Value) != "hold" {
				offsets := []*mq.CommittedOffset{{TopicPartition: fetched.TopicPartition, NextOffset: record.Offset + 1}}
				commit := &mq.CommitOffsets{CorrelationId: record.Offset + 1, Offsets: offsets}
				stream.Send(&mq.ConsumeRequest{Action: &mq.ConsumeRequest_Commit{Commit: commit}})
			}
			if string(record.Value) == "leave" {
				stream.CloseSend()
			}
		}
	}
}

func commit() {
	offsets := []*mq.CommittedOffset{{TopicPartition: &mq.TopicPartition{Topic: topic}, NextOffset: 2, Metadata: "note"}}
	must(groups.CommitOffsets(ctx, &mq.CommitOffsetsRequest{Group: topic, Offsets: offsets}))
	for _, offset := range must(groups.FetchOffsets(ctx, &mq.FetchOffsetsRequest{Group: topic})).Offsets {
		fmt.Println(offset.TopicPartition.Partition, offset.NextOffset, offset.Metadata)
	}
}

func errors() {
	var trailers metadata.MD
	report := func(_ any, err error) {
		fmt.Println(int(status.Code(err)), trailers["mq-reason"][0], trailers["mq-retriable"][0])
	}
	report(admin.CreateTopic(ctx, &mq.CreateTopicRequest{Topic: topic}, grpc.Trailer(&trailers)))
	request := numbered(0)
	request.ExpectedNextOffset = proto.Int64(7)
	report(producer.Produce(ctx, request, grpc.Trailer(&trailers)))
	report(must(consumer.Read(ctx, &mq.ReadRequest{Topic: "missing"}, grpc.Trailer(&trailers))).Recv())

	start := &mq.OffsetSpec{Spec: &mq.OffsetSpec_Offset{Offset: 7}}
	partitions := []*mq.FetchPartition{{TopicPartition: &mq.TopicPartition{Topic: topic}, Start: start}}
	failure := must(consumer.Fetch(ctx, &mq.FetchRequest{Partitions: partitions})).Partitions[0].Error
	fmt.Println(failure.Reason, failure.Metadata["high_watermark"])
}

func retry() {
	identity := must(producer.InitProducer(ctx, &mq.InitProducerRequest{}))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		number := must(strconv.Atoi(lines.Text()))
		request := numbered(number)
		request.Producer = &mq.ProducerIdentity{
			ProducerId: identity.ProducerId, ProducerEpoch: identity.ProducerEpoch, BaseSequence: int32(number),
		}
		for {
			response, err := mq.NewProducerServiceClient(conns[0]).Produce(ctx, request)
			if code := status.Code(err); code != codes.Unavailable && code != codes.Unknown {
				result := must(response, err).Partitions[0]
				fmt.Println(result.BaseOffset, result.Duplicate)
				break
			}
			conns = append(conns[1:], conns[0])
			time.Sleep(100 * time.Millisecond)
		}
	}
}
