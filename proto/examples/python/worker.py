import itertools, queue, sys, time, grpc
from mq.v1.queue_service_pb2 import ACK_ACTION_ACCEPT, StreamingPullRequest
from mq.v1.queue_service_pb2_grpc import QueueServiceStub

# One job at a time, which may take 30 minutes. If this program dies, the job comes again at once.
start = {"group": "workers", "topics": ["hello"], "max_outstanding_records": 1, "lock_ms": 30 * 60_000}
# Records of any size, and pings, which find out that a broker hangs.
options = [("grpc.max_receive_message_length", -1), ("grpc.keepalive_time_ms", 10_000),
           ("grpc.http2.ping_timeout_ms", 10_000), ("grpc.http2.max_pings_without_data", 0)]
for broker in itertools.cycle(sys.argv[1].split(",")):
    requests = queue.Queue()
    requests.put(StreamingPullRequest(start=start))
    with grpc.insecure_channel(broker, options) as channel:
        try:
            for response in QueueServiceStub(channel).StreamingPull(iter(requests.get, None)):
                for failure in response.acked.failures:
                    sys.stderr.write(f"a job may run again: {failure.error.message}\n")
                for delivery in response.locked.deliveries:
                    print(delivery.record.offset, delivery.record.value.decode(), flush=True)
                    ack = {"lock_tokens": [delivery.lock_token], "action": ACK_ACTION_ACCEPT}
                    requests.put(StreamingPullRequest(ack={"acks": [ack]}))
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                sys.exit(error.details())
            sys.stderr.write(f"{broker}: {error.details()}\n")
    requests.put(None)
    time.sleep(0.5)
