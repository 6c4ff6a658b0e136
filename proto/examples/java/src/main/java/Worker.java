import io.grpc.ManagedChannelBuilder;
import mq.v1.*;

public class Worker {
  public static void main(String[] args) throws Exception {
    var channel = ManagedChannelBuilder.forTarget(args[0]).usePlaintext().build();
    var stream = QueueServiceGrpc.newBlockingV2Stub(channel).streamingPull();
    var start = StreamingPullStart.newBuilder().setGroup("workers").addTopics("hello").setMaxOutstandingRecords(10);
    stream.write(StreamingPullRequest.newBuilder().setStart(start).build());
    while (stream.hasNext()) {
      for (var delivery : stream.read().getLocked().getDeliveriesList()) {
        System.out.println(delivery.getRecord().getOffset() + " " + delivery.getRecord().getValue().toStringUtf8());
        var ack = Ack.newBuilder().addLockTokens(delivery.getLockToken()).setAction(AckAction.ACK_ACTION_ACCEPT);
        stream.write(StreamingPullRequest.newBuilder().setAck(StreamingAck.newBuilder().addAcks(ack)).build());
      }
    }
  }
}
