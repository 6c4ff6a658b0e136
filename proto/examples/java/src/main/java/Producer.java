import static com.google.protobuf.ByteString.copyFromUtf8;

import io.grpc.*;
import java.time.Instant;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import mq.v1.*;

/** Appends a record to the topic hello. */
public class Producer {
  public static void main(String[] args) throws Exception {
    // The key makes retries safe for five minutes, so they must end before then.
    var request = ProduceOnceRequest.newBuilder().setIdempotencyKey(UUID.randomUUID().toString()).setTopic("hello");
    request.addRecordsBuilder().setKey(copyFromUtf8("greeting")).setValue(copyFromUtf8("from Java"));
    var deadline = Instant.now().plusSeconds(60);
    try (var brokers = new Brokers(args[0])) {
      brokers.retry(channel -> produce(channel, request.build()), () -> Instant.now().isAfter(deadline));
    }
  }

  static void produce(Channel channel, ProduceOnceRequest request) throws StatusException {
    var producer = ProducerServiceGrpc.newBlockingV2Stub(channel).withDeadlineAfter(5, TimeUnit.SECONDS);
    System.out.println("stored at offset " + producer.produceOnce(request).getOffsets(0));
  }
}
