import queue, sys, grpc
from mq.v1.group_service_pb2 import ConsumeRequest
from mq.v1.group_service_pb2_grpc import GroupServiceStub

requests = queue.Queue()
requests.put(ConsumeRequest(subscribe={"group": "readers", "topics": ["hello"]}))
for response in GroupServiceStub(grpc.insecure_channel(sys.argv[1])).Consume(iter(requests.get, None)):
    fetched = response.fetched
    if fetched.HasField("error"):
        sys.exit(fetched.error.message)
    for record in fetched.records:
        print(record.offset, record.value.decode(), flush=True)
    if fetched.records:
        offset = {"topic_partition": fetched.topic_partition, "next_offset": fetched.next_offset}
        requests.put(ConsumeRequest(commit={"offsets": [offset]}))
