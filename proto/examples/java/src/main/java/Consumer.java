import io.grpc.*;
import java.util.concurrent.TimeUnit;
import mq.v1.*;

public class Consumer {
  public static void main(String[] args) throws Exception {
    var brokers = args[0].split(",");
    for (int attempt = 0; ; attempt++) {
      var builder = ManagedChannelBuilder.forTarget(brokers[attempt % brokers.length]).usePlaintext();
      builder.keepAliveTime(10, TimeUnit.SECONDS); // pings find out that a broker hangs
      var channel = builder.maxInboundMessageSize(Integer.MAX_VALUE).build();
      try {
        consume(channel);
      } catch (StatusException error) {
        if (error.getStatus().getCode() != Status.Code.UNAVAILABLE) throw error;
        System.err.println(error.getMessage());
      } finally {
        channel.shutdownNow();
      }
      Thread.sleep(500);
    }
  }

  static void consume(Channel channel) throws Exception {
    var stream = GroupServiceGrpc.newBlockingV2Stub(channel).receive();
    var start = ReceiveStart.newBuilder().setGroup("readers").addTopics("hello");
    stream.write(ReceiveRequest.newBuilder().setStart(start).build());
    while (stream.hasNext()) {
      for (var record : stream.read().getRecordsList()) {
        System.out.println(record.getOffset() + " " + record.getValue().toStringUtf8());
      }
      stream.write(ReceiveRequest.newBuilder().setProcessed(Processed.newBuilder()).build());
    }
  }
}
