import static com.google.protobuf.ByteString.copyFromUtf8;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.grpc.*;
import io.grpc.stub.MetadataUtils;
import java.io.File;
import java.util.Base64;
import mq.v1.*;

public class Login {
  public static void main(String[] args) throws Exception {
    var secret = (System.getenv("MQ_USER") + ":" + System.getenv("MQ_PASSWORD")).getBytes(UTF_8);
    var login = new Metadata();
    login.put(Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER), "Basic " + Base64.getEncoder().encodeToString(secret));
    var tls = TlsChannelCredentials.newBuilder().trustManager(new File(System.getenv("MQ_CA"))).build();
    var channel = Grpc.newChannelBuilder(args[0], tls).intercept(MetadataUtils.newAttachHeadersInterceptor(login)).build();

    var request = ProduceRequest.newBuilder().setTopic("hello");
    request.addRecordsBuilder().setValue(copyFromUtf8("from Java"));
    var response = ProducerServiceGrpc.newBlockingV2Stub(channel).produce(request.build());
    System.out.println("stored at offset " + response.getPartitions(0).getBaseOffset());
  }
}
