import io.grpc.Channel;
import io.grpc.StatusException;
import mq.v1.GroupServiceGrpc;
import mq.v1.Processed;
import mq.v1.ProduceAtomicRequest;
import mq.v1.ProducerServiceGrpc;
import mq.v1.ReceiveRequest;
import mq.v1.ReceiveStart;

/** Copies the topic hello to the topic copies, exactly once. */
public class Copier {
  /** Takes the brokers, separated by commas. */
  public static void main(String[] args) throws Exception {
    Shutdown.install();
    try (var brokers = new Brokers(args[0])) {
      while (!Shutdown.isRequested()) {
        brokers.retry(Copier::copy, Shutdown::isRequested);
      }
    }
  }

  // The stream may be cancelled at any time, because a new one begins after the last stored copy.
  static void copy(Channel channel) throws Exception {
    var producer = ProducerServiceGrpc.newBlockingV2Stub(channel);
    var stream = GroupServiceGrpc.newBlockingV2Stub(channel).receive();
    try {
      var start = ReceiveStart.newBuilder().setGroup("copiers").addTopics("hello").setAtomic(true);
      stream.write(ReceiveRequest.newBuilder().setStart(start.setMaxRecords(5_000)).build());
      for (var batch = Shutdown.read(stream); batch != null; batch = Shutdown.read(stream)) {
        var request = ProduceAtomicRequest.newBuilder().setCommit(batch.getCommit());
        request.addWritesBuilder().setTopic("copies").addAllRecords(batch.getRecordsList());
        producer.produceAtomic(request.build());
        stream.write(ReceiveRequest.newBuilder().setProcessed(Processed.newBuilder()).build());
      }
    } catch (StatusException error) {
      // After FENCED_EPOCH the member has lost the partition, and must join again.
      if (!"FENCED_EPOCH".equals(Brokers.trailer(error, "mq-reason"))) {
        throw error;
      }
    } finally {
      stream.cancel("the copier leaves its group", null);
    }
  }
}
