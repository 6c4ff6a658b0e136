import sys, grpc
from mq.v1.producer_service_pb2 import ProduceRequest
from mq.v1.producer_service_pb2_grpc import ProducerServiceStub

producer = ProducerServiceStub(grpc.insecure_channel(sys.argv[1]))
response = producer.Produce(ProduceRequest(topic="hello", records=[{"key": b"greeting", "value": b"from Python"}]))
print("stored at offset", response.partitions[0].base_offset)
