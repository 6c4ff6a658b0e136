import itertools, queue, sys, time, grpc
from mq.v1.group_service_pb2 import ReceiveRequest
from mq.v1.group_service_pb2_grpc import GroupServiceStub

# Records of any size, and pings, which find out that a broker hangs.
options = [("grpc.max_receive_message_length", -1), ("grpc.keepalive_time_ms", 10_000),
           ("grpc.http2.ping_timeout_ms", 10_000), ("grpc.http2.max_pings_without_data", 0)]
for broker in itertools.cycle(sys.argv[1].split(",")):
    requests = queue.Queue()
    requests.put(ReceiveRequest(start={"group": "readers", "topics": ["hello"]}))
    with grpc.insecure_channel(broker, options) as channel:
        try:
            for response in GroupServiceStub(channel).Receive(iter(requests.get, None)):
                for record in response.records:
                    print(record.offset, record.value.decode(), flush=True)
                requests.put(ReceiveRequest(processed={}))
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                sys.exit(error.details())
            sys.stderr.write(f"{broker}: {error.details()}\n")
    requests.put(None)
    time.sleep(0.5)
