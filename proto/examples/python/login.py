import base64, os, sys, grpc
from mq.v1.producer_service_pb2 import ProduceRequest
from mq.v1.producer_service_pb2_grpc import ProducerServiceStub

secret = base64.b64encode(f"{os.environ['MQ_USER']}:{os.environ['MQ_PASSWORD']}".encode()).decode()
login = grpc.metadata_call_credentials(lambda _, send: send([("authorization", f"Basic {secret}")], None))
tls = grpc.ssl_channel_credentials(open(os.environ["MQ_CA"], "rb").read())
channel = grpc.secure_channel(sys.argv[1], grpc.composite_channel_credentials(tls, login))

response = ProducerServiceStub(channel).Produce(ProduceRequest(topic="hello", records=[{"value": b"from Python"}]))
print("stored at offset", response.partitions[0].base_offset)
