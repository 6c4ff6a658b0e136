import itertools, sys, time, uuid, grpc
from mq.v1.producer_service_pb2 import ProduceOnceRequest
from mq.v1.producer_service_pb2_grpc import ProducerServiceStub

# With its key, the request may be sent any number of times.
request = ProduceOnceRequest(idempotency_key=str(uuid.uuid4()), topic="hello", records=[{"key": b"greeting", "value": b"from Python"}])
for attempt, broker in enumerate(itertools.cycle(sys.argv[1].split(","))):
    try:
        response = ProducerServiceStub(grpc.insecure_channel(broker)).ProduceOnce(request, timeout=5)
        break
    except grpc.RpcError as error:
        if attempt == 20 or error.code().name not in ("UNAVAILABLE", "UNKNOWN", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED"):
            sys.exit(error.details())
        time.sleep(0.5)
print("stored at offset", response.offsets[0])
