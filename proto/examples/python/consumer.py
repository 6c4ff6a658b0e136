import itertools, queue, sys, time, grpc
from mq.v1.group_service_pb2 import ReceiveRequest
from mq.v1.group_service_pb2_grpc import GroupServiceStub

for broker in itertools.cycle(sys.argv[1].split(",")):
    requests = queue.Queue()
    requests.put(ReceiveRequest(start={"group": "readers", "topics": ["hello"]}))
    with grpc.insecure_channel(broker, [("grpc.max_receive_message_length", -1)]) as channel:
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
