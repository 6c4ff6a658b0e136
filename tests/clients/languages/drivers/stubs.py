"""A client with only generated stubs. stubs.rs says what each step must do and print."""

import queue
import sys
import time

import grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from mq.v1.admin_service_pb2 import CreateTopicRequest
from mq.v1.admin_service_pb2_grpc import AdminServiceStub
from mq.v1.consumer_service_pb2 import FetchRequest, ReadRequest
from mq.v1.consumer_service_pb2_grpc import ConsumerServiceStub
from mq.v1.error_pb2 import ErrorReason
from mq.v1.group_service_pb2 import CommitOffsetsRequest, ConsumeRequest, FetchOffsetsRequest
from mq.v1.group_service_pb2_grpc import GroupServiceStub
from mq.v1.producer_service_pb2 import InitProducerRequest, ProduceRequest, ProduceStreamRequest
from mq.v1.producer_service_pb2_grpc import ProducerServiceStub

brokers, topic, step, *arguments = sys.argv[1:]
channels = [grpc.insecure_channel(broker) for broker in brokers.split(",")]
admin, producer = AdminServiceStub(channels[0]), ProducerServiceStub(channels[0])
consumer, groups = ConsumerServiceStub(channels[0]), GroupServiceStub(channels[0])


def numbered(number, **fields):
    return ProduceRequest(topic=topic, partition=0, records=[{"value": b"%d" % number}], **fields)


def create():
    request = CreateTopicRequest(topic=topic, partition_count=3, configs={"retention.ms": "3600000"})
    print(admin.CreateTopic(request).topic.topic_id.hex())


def produce():
    headers = [{"key": "h", "value": b"1"}, {"key": "h"}]
    records = [{"key": b"a", "value": b"\x00\xff", "headers": headers}, {"key": b"b", "value": b""}, {"key": b"a"}]
    for result in producer.Produce(ProduceRequest(topic=topic, records=records)).partitions:
        print(result.topic_partition.partition, result.base_offset, result.record_count)


def stream():
    requests = (ProduceStreamRequest(correlation_id=1000 + n, request=numbered(n)) for n in range(100))
    for response in producer.ProduceStream(requests):
        assert not response.HasField("error"), response
        print(response.correlation_id, response.response.partitions[0].base_offset)


def read(kind, number):
    def show(message, field):
        return "0x" + getattr(message, field).hex() if message.HasField(field) else "null"

    request = ReadRequest(topic=topic, stop={"anchor": "ANCHOR_LATEST"})
    if kind == "offset":
        request.start.offset = int(number)
    else:
        request.start.time.FromMilliseconds(int(number))
    for response in consumer.Read(request):
        for record in response.records:
            headers = [header.key + "=" + show(header, "value") for header in record.headers]
            print(record.offset, show(record, "key"), show(record, "value"), *headers)


def member(member_id, timeout_ms):
    requests = queue.Queue()
    subscribe = {"group": topic, "topics": [topic], "member_id": member_id, "session_timeout_ms": int(timeout_ms)}
    requests.put(ConsumeRequest(subscribe=subscribe))
    for response in groups.Consume(iter(requests.get, None)):
        fetched = response.fetched
        assert not fetched.HasField("error") and not response.committed.HasField("error"), response
        if response.HasField("committed"):
            print("committed", response.committed.correlation_id)
        for record in fetched.records:
            print(fetched.topic_partition.partition, record.offset, record.value.decode())
            if record.value != b"hold":
                offset = {"topic_partition": fetched.topic_partition, "next_offset": record.offset + 1}
                requests.put(ConsumeRequest(commit={"correlation_id": record.offset + 1, "offsets": [offset]}))
            if record.value == b"leave":
                requests.put(None)


def commit():
    offset = {"topic_partition": {"topic": topic}, "next_offset": 2, "metadata": "note"}
    groups.CommitOffsets(CommitOffsetsRequest(group=topic, offsets=[offset]))
    for offset in groups.FetchOffsets(FetchOffsetsRequest(group=topic)).offsets:
        print(offset.topic_partition.partition, offset.next_offset, offset.metadata)


def errors():
    for call in [
        lambda: admin.CreateTopic(CreateTopicRequest(topic=topic)),
        lambda: producer.Produce(numbered(0, expected_next_offset=7)),
        lambda: next(consumer.Read(ReadRequest(topic="missing"))),
    ]:
        try:
            call()
        except grpc.RpcError as error:
            trailers = dict(error.trailing_metadata())
            print(error.code().value[0], trailers["mq-reason"], trailers["mq-retriable"])
    request = FetchRequest(partitions=[{"topic_partition": {"topic": topic}, "start": {"offset": 7}}])
    error = consumer.Fetch(request).partitions[0].error
    print(ErrorReason.Name(error.reason), error.metadata["high_watermark"])


def retry():
    new = producer.InitProducer(InitProducerRequest())
    for number in map(int, sys.stdin):
        identity = {"producer_id": new.producer_id, "producer_epoch": new.producer_epoch, "base_sequence": number}
        while True:
            try:
                response = ProducerServiceStub(channels[0]).Produce(numbered(number, producer=identity))
                break
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN):
                    raise
                channels.append(channels.pop(0))
                time.sleep(0.1)
        print(response.partitions[0].base_offset, str(response.partitions[0].duplicate).lower())


def reflect():
    services = ProtoReflectionDescriptorDatabase(channels[0]).get_services()
    print(*sorted(service for service in services if service.startswith("mq.")), sep="\n")


globals()[step](*arguments)
