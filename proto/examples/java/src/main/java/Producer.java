import static com.google.protobuf.ByteString.copyFromUtf8;
import static io.grpc.Status.Code.*;

import io.grpc.*;
import java.util.*;
import java.util.concurrent.TimeUnit;
import mq.v1.*;

public class Producer {
  public static void main(String[] args) throws Exception {
    // With its key, the request may be sent any number of times.
    var request = ProduceOnceRequest.newBuilder().setIdempotencyKey(UUID.randomUUID().toString()).setTopic("hello");
    request.addRecordsBuilder().setKey(copyFromUtf8("greeting")).setValue(copyFromUtf8("from Java"));
    var brokers = args[0].split(",");
    for (int attempt = 0; ; attempt++) {
      var channel = ManagedChannelBuilder.forTarget(brokers[attempt % brokers.length]).usePlaintext().build();
      try {
        var producer = ProducerServiceGrpc.newBlockingV2Stub(channel).withDeadlineAfter(5, TimeUnit.SECONDS);
        System.out.println("stored at offset " + producer.produceOnce(request.build()).getOffsets(0));
        return;
      } catch (StatusException error) {
        var passing = Set.of(UNAVAILABLE, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED);
        if (attempt == 20 || !passing.contains(error.getStatus().getCode())) throw error;
      } finally {
        channel.shutdownNow();
      }
      Thread.sleep(500);
    }
  }
}
