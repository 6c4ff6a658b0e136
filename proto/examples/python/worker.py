import itertools, queue, sys, threading, time, traceback, uuid, grpc
from mq.v1.error_pb2 import ERROR_REASON_OUTCOME_UNKNOWN
from mq.v1.queue_service_pb2 import ACK_ACTION_ACCEPT, ACK_ACTION_RELEASE, WorkRequest
from mq.v1.queue_service_pb2_grpc import QueueServiceStub

# One job at a time. The broker keeps the locks of this session, also while the worker reconnects.
start = {"group": "workers", "topics": ["hello"], "max_outstanding_records": 1, "session_id": str(uuid.uuid4())}
# Records of any size, and pings, which find out that a broker hangs.
options = [("grpc.max_receive_message_length", -1), ("grpc.keepalive_time_ms", 10_000),
           ("grpc.http2.ping_timeout_ms", 5_000), ("grpc.http2.max_pings_without_data", 0)]
running = set()  # lock tokens
unconfirmed = []  # the acks without a result, which the next stream repeats
ids = itertools.count(1)
mutex = threading.Lock()


def run(delivery):
    action = ACK_ACTION_ACCEPT
    try:
        print(delivery.record.offset, delivery.record.value.decode(), flush=True)
    except Exception:
        traceback.print_exc()
        action = ACK_ACTION_RELEASE
    with mutex:
        running.remove(delivery.lock_token)
        ack = {"lock_tokens": [delivery.lock_token], "action": action}
        unconfirmed.append(WorkRequest(ack={"correlation_id": next(ids), "acks": [ack]}))
        requests.put(unconfirmed[-1])


for number, broker in enumerate(itertools.cycle(sys.argv[1].split(","))):
    with mutex:
        held = [*running, *(request.ack.acks[0].lock_tokens[0] for request in unconfirmed)]
        requests = queue.Queue()
        for request in [WorkRequest(start={**start, "stream_number": number, "held_lock_tokens": held}), *unconfirmed]:
            requests.put(request)
    with grpc.insecure_channel(broker, options) as channel:
        try:
            for response in QueueServiceStub(channel).Work(iter(requests.get, None)):
                if any(it.error.retriable or it.error.reason == ERROR_REASON_OUTCOME_UNKNOWN for it in response.acked.failures):
                    break  # the next stream repeats the acks
                for failure in response.acked.failures:
                    sys.stderr.write(f"a job may run again: {failure.error.message}\n")
                with mutex:
                    unconfirmed = [it for it in unconfirmed if it.ack.correlation_id > response.acked.correlation_id]
                    for delivery in response.locked.deliveries:
                        # The job has its own thread, so that this one can reconnect in the meantime.
                        running.add(delivery.lock_token)
                        threading.Thread(target=run, args=[delivery], daemon=True).start()
        except grpc.RpcError as error:
            if error.code().name not in ("UNAVAILABLE", "INTERNAL", "CANCELLED"):
                sys.exit(error.details())
            sys.stderr.write(f"{broker}: {error.details()}\n")
    requests.put(None)
    time.sleep(0.5)
