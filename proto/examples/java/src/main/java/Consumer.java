import io.grpc.ManagedChannelBuilder;
import mq.v1.*;

public class Consumer {
  public static void main(String[] args) throws Exception {
    var channel = ManagedChannelBuilder.forTarget(args[0]).usePlaintext().build();
    var stream = GroupServiceGrpc.newBlockingV2Stub(channel).consume();
    var subscribe = Subscribe.newBuilder().setGroup("readers").addTopics("hello");
    stream.write(ConsumeRequest.newBuilder().setSubscribe(subscribe).build());
    while (stream.hasNext()) {
      var fetched = stream.read().getFetched();
      if (fetched.hasError()) throw new Exception(fetched.getError().getMessage());
      if (fetched.getRecordsCount() == 0) continue;
      fetched.getRecordsList().forEach(r -> System.out.println(r.getOffset() + " " + r.getValue().toStringUtf8()));
      var commit = CommitOffsets.newBuilder();
      commit.addOffsetsBuilder().setTopicPartition(fetched.getTopicPartition()).setNextOffset(fetched.getNextOffset());
      stream.write(ConsumeRequest.newBuilder().setCommit(commit).build());
    }
  }
}
