import io.grpc.Channel;
import mq.v1.ConsumerServiceGrpc;
import mq.v1.OffsetSpec;
import mq.v1.ReadRequest;

/** Prints partition 0 of the topic hello, from an offset on. */
public class Reader {
  static long offset;

  /** Takes the brokers, separated by commas, and the first offset. */
  public static void main(String[] args) throws Exception {
    offset = args.length > 1 ? Long.parseLong(args[1]) : 0;
    Shutdown.install();
    try (var brokers = new Brokers(args[0])) {
      brokers.retry(Reader::read, Shutdown::isRequested);
    }
  }

  static void read(Channel channel) throws Exception {
    var start = OffsetSpec.newBuilder().setOffset(offset);
    var request = ReadRequest.newBuilder().setTopic("hello").addPartitions(0).setStart(start);
    var stream = ConsumerServiceGrpc.newBlockingV2Stub(channel).read(request.build());
    for (var response = Shutdown.read(stream); response != null; response = Shutdown.read(stream)) {
      for (var item : response.getRecordsList()) {
        System.out.println(item.getOffset() + " " + item.getValue().toStringUtf8());
      }
      offset = response.getNextOffset();
    }
  }
}
