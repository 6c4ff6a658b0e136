import io.grpc.*;
import java.util.concurrent.TimeUnit;
import mq.v1.*;

public class Worker {
  public static void main(String[] args) throws Exception {
    var brokers = args[0].split(",");
    for (int attempt = 0; ; attempt++) {
      var builder = ManagedChannelBuilder.forTarget(brokers[attempt % brokers.length]).usePlaintext();
      builder.keepAliveTime(10, TimeUnit.SECONDS); // pings find out that a broker hangs
      var channel = builder.maxInboundMessageSize(Integer.MAX_VALUE).build();
      try {
        work(channel);
      } catch (StatusException error) {
        if (error.getStatus().getCode() != Status.Code.UNAVAILABLE) throw error;
        System.err.println(error.getMessage());
      } finally {
        channel.shutdownNow();
      }
      Thread.sleep(500);
    }
  }

  static void work(Channel channel) throws Exception {
    var stream = QueueServiceGrpc.newBlockingV2Stub(channel).streamingPull();
    var start = StreamingPullStart.newBuilder().setGroup("workers").addTopics("hello");
    // One job at a time, which may take 30 minutes. If this program dies, the job comes again at once.
    start.setMaxOutstandingRecords(1).setLockMs(30 * 60_000);
    stream.write(StreamingPullRequest.newBuilder().setStart(start).build());
    while (stream.hasNext()) {
      var response = stream.read();
      for (var failure : response.getAcked().getFailuresList()) {
        System.err.println("a job may run again: " + failure.getError().getMessage());
      }
      for (var delivery : response.getLocked().getDeliveriesList()) {
        System.out.println(delivery.getRecord().getOffset() + " " + delivery.getRecord().getValue().toStringUtf8());
        var ack = Ack.newBuilder().addLockTokens(delivery.getLockToken()).setAction(AckAction.ACK_ACTION_ACCEPT);
        stream.write(StreamingPullRequest.newBuilder().setAck(StreamingAck.newBuilder().addAcks(ack)).build());
      }
    }
  }
}
