import io.grpc.*;
import mq.v1.*;

/** Prints the topic hello as a member of a consumer group. */
public class Consumer {
  public static void main(String[] args) throws Exception {
    Shutdown.install();
    try (var brokers = new Brokers(args[0])) {
      brokers.retry(Consumer::consume, Shutdown::isRequested);
    }
  }

  static void consume(Channel channel) throws Exception {
    var stream = GroupServiceGrpc.newBlockingV2Stub(channel).receive();
    var start = ReceiveStart.newBuilder().setGroup("readers").addTopics("hello").setMaxRecords(100);
    stream.write(ReceiveRequest.newBuilder().setStart(start).build());
    for (var response = Shutdown.read(stream); response != null; response = Shutdown.read(stream)) {
      stream.write(process(response));
    }

    // Cancelling the stream could lose the last commit.
    stream.halfClose();
    while (stream.hasNext()) {
      stream.read();
    }
  }

  /** Returns the request that commits the finished records. */
  static ReceiveRequest process(ReceiveResponse response) {
    var request = ReceiveRequest.newBuilder();
    for (var record : response.getRecordsList()) {
      System.out.println(record.getOffset() + " " + record.getValue().toStringUtf8());
      if (Shutdown.isRequested()) {
        var offset = request.getCommitBuilder().addOffsetsBuilder();
        offset.setTopicPartition(response.getTopicPartition()).setNextOffset(record.getOffset() + 1);
        return request.build();
      }
    }
    return request.setProcessed(Processed.newBuilder()).build();
  }
}
