import io.grpc.Channel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Status.Code;
import io.grpc.StatusException;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import mq.v1.GroupServiceGrpc;
import mq.v1.Processed;
import mq.v1.ProduceAtomicRequest;
import mq.v1.ProducerServiceGrpc;
import mq.v1.ReceiveRequest;
import mq.v1.ReceiveStart;

/** Copies the topic hello to the topic copies, exactly once. */
public class Copier {
  // After these, a new stream begins where the last stored copy has ended.
  // FAILED_PRECONDITION: the member is fenced.
  static final Set<Code> PASSING =
      Set.of(Code.UNAVAILABLE, Code.UNKNOWN, Code.RESOURCE_EXHAUSTED, Code.FAILED_PRECONDITION);

  /** Takes the brokers, separated by commas. */
  public static void main(String[] args) throws Exception {
    var brokers = args[0].split(",");
    for (int attempt = 0; ; attempt++) {
      var builder = ManagedChannelBuilder.forTarget(brokers[attempt % brokers.length]);
      builder.usePlaintext().maxInboundMessageSize(Integer.MAX_VALUE);
      builder.keepAliveTime(10, TimeUnit.SECONDS); // pings find out that a broker hangs
      var channel = builder.build();
      try {
        copy(channel);
      } catch (StatusException error) {
        if (!PASSING.contains(error.getStatus().getCode())) {
          throw error;
        }
        System.err.println(error.getMessage());
      } finally {
        channel.shutdownNow();
      }
      Thread.sleep(500);
    }
  }

  static void copy(Channel channel) throws Exception {
    var stream = GroupServiceGrpc.newBlockingV2Stub(channel).receive();
    var start = ReceiveStart.newBuilder().setGroup("copiers").addTopics("hello").setAtomic(true);
    stream.write(ReceiveRequest.newBuilder().setStart(start).build());
    while (stream.hasNext()) {
      var response = stream.read();
      var request = ProduceAtomicRequest.newBuilder().setCommit(response.getCommit());
      request.addWritesBuilder().setTopic("copies").addAllRecords(response.getRecordsList());
      ProducerServiceGrpc.newBlockingV2Stub(channel).produceAtomic(request.build());
      stream.write(ReceiveRequest.newBuilder().setProcessed(Processed.newBuilder()).build());
    }
  }
}
