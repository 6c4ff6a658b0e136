import queue, sys, grpc
from mq.v1.queue_service_pb2 import ACK_ACTION_ACCEPT, StreamingPullRequest
from mq.v1.queue_service_pb2_grpc import QueueServiceStub

requests = queue.Queue()
requests.put(StreamingPullRequest(start={"group": "workers", "topics": ["hello"], "max_outstanding_records": 10}))
for response in QueueServiceStub(grpc.insecure_channel(sys.argv[1])).StreamingPull(iter(requests.get, None)):
    for delivery in response.locked.deliveries:
        print(delivery.record.offset, delivery.record.value.decode(), flush=True)
        ack = {"lock_tokens": [delivery.lock_token], "action": ACK_ACTION_ACCEPT}
        requests.put(StreamingPullRequest(ack={"acks": [ack]}))
