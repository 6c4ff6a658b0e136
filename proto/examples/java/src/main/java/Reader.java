import io.grpc.Channel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Status.Code;
import io.grpc.StatusException;
import java.util.concurrent.TimeUnit;
import mq.v1.ConsumerServiceGrpc;
import mq.v1.OffsetSpec;
import mq.v1.ReadRequest;

/** Prints partition 0 of the topic hello, from an offset on. */
public class Reader {
  static long offset;

  /** Takes the brokers, separated by commas, and the first offset. */
  public static void main(String[] args) throws Exception {
    offset = args.length > 1 ? Long.parseLong(args[1]) : 0;
    var brokers = args[0].split(",");
    for (int attempt = 0; ; attempt++) {
      var builder = ManagedChannelBuilder.forTarget(brokers[attempt % brokers.length]);
      builder.usePlaintext().maxInboundMessageSize(Integer.MAX_VALUE);
      builder.keepAliveTime(10, TimeUnit.SECONDS); // pings find out that a broker hangs
      var channel = builder.build();
      try {
        read(channel);
      } catch (StatusException error) {
        if (error.getStatus().getCode() != Code.UNAVAILABLE) {
          throw error;
        }
        System.err.println(error.getMessage());
      } finally {
        channel.shutdownNow();
      }
      Thread.sleep(500);
    }
  }

  static void read(Channel channel) throws Exception {
    var start = OffsetSpec.newBuilder().setOffset(offset);
    var request = ReadRequest.newBuilder().setTopic("hello").addPartitions(0).setStart(start);
    var stream = ConsumerServiceGrpc.newBlockingV2Stub(channel).read(request.build());
    while (stream.hasNext()) {
      var response = stream.read();
      for (var item : response.getRecordsList()) {
        System.out.println(item.getOffset() + " " + item.getValue().toStringUtf8());
      }
      offset = response.getNextOffset();
    }
  }
}
