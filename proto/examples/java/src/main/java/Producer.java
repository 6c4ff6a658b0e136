import static com.google.protobuf.ByteString.copyFromUtf8;

import io.grpc.ManagedChannelBuilder;
import mq.v1.*;

public class Producer {
  public static void main(String[] args) throws Exception {
    var channel = ManagedChannelBuilder.forTarget(args[0]).usePlaintext().build();
    var request = ProduceRequest.newBuilder().setTopic("hello");
    request.addRecordsBuilder().setKey(copyFromUtf8("greeting")).setValue(copyFromUtf8("from Java"));
    var response = ProducerServiceGrpc.newBlockingV2Stub(channel).produce(request.build());
    System.out.println("stored at offset " + response.getPartitions(0).getBaseOffset());
  }
}
