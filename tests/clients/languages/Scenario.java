import static com.google.protobuf.ByteString.copyFromUtf8;

import com.google.protobuf.ByteString;
import io.grpc.*;
import java.util.*;
import java.util.concurrent.Callable;
import mq.v1.*;

/** The steps of the scenario in Java. steps.rs says what each must do and print. */
public class Scenario {
  static final List<Channel> channels = new ArrayList<>();
  static String topic;
  static AdminServiceGrpc.AdminServiceBlockingV2Stub admin;
  static ProducerServiceGrpc.ProducerServiceBlockingV2Stub producer;
  static ConsumerServiceGrpc.ConsumerServiceBlockingV2Stub consumer;
  static GroupServiceGrpc.GroupServiceBlockingV2Stub groups;

  public static void main(String[] args) throws Exception {
    for (var broker : args[0].split(",")) channels.add(ManagedChannelBuilder.forTarget(broker).usePlaintext().build());
    topic = args[1];
    admin = AdminServiceGrpc.newBlockingV2Stub(channels.get(0));
    producer = ProducerServiceGrpc.newBlockingV2Stub(channels.get(0));
    consumer = ConsumerServiceGrpc.newBlockingV2Stub(channels.get(0));
    groups = GroupServiceGrpc.newBlockingV2Stub(channels.get(0));
    switch (args[2]) {
      case "create" -> create();
      case "produce" -> produce();
      case "stream" -> stream();
      case "read" -> read(args[3], Long.parseLong(args[4]));
      case "member" -> member(args[3], Integer.parseInt(args[4]));
      case "commit" -> commit();
      case "errors" -> errors();
      case "retry" -> retry();
      default -> throw new IllegalArgumentException(args[2]);
    }
  }

  static void print(Object... words) {
    System.out.println(String.join(" ", Arrays.stream(words).map(String::valueOf).toList()));
  }

  static String show(boolean present, ByteString bytes) {
    return present ? "0x" + HexFormat.of().formatHex(bytes.toByteArray()) : "null";
  }

  static ProduceRequest.Builder numbered(int number) {
    var record = mq.v1.Record.newBuilder().setValue(copyFromUtf8("" + number));
    return ProduceRequest.newBuilder().setTopic(topic).setPartition(0).addRecords(record);
  }

  static void create() throws Exception {
    var request = CreateTopicRequest.newBuilder().setTopic(topic).setPartitionCount(3);
    var created = admin.createTopic(request.putConfigs("retention.ms", "3600000").build()).getTopic();
    print(HexFormat.of().formatHex(created.getTopicId().toByteArray()));
  }

  static void produce() throws Exception {
    var request = ProduceRequest.newBuilder().setTopic(topic);
    var first = request.addRecordsBuilder().setKey(copyFromUtf8("a")).setValue(ByteString.fromHex("00ff"));
    first.addHeadersBuilder().setKey("h").setValue(copyFromUtf8("1"));
    first.addHeadersBuilder().setKey("h");
    request.addRecordsBuilder().setKey(copyFromUtf8("b")).setValue(ByteString.EMPTY);
    request.addRecordsBuilder().setKey(copyFromUtf8("a"));
    for (var result : producer.produce(request.build()).getPartitionsList()) {
      print(result.getTopicPartition().getPartition(), result.getBaseOffset(), result.getRecordCount());
    }
  }

  static void stream() throws Exception {
    var stream = producer.produceStream();
    // These few responses fit into the HTTP/2 window. With more, another thread must read meanwhile.
    for (int n = 0; n < 100; n++) {
      stream.write(ProduceStreamRequest.newBuilder().setCorrelationId(1000 + n).setRequest(numbered(n)).build());
    }
    stream.halfClose();
    while (stream.hasNext()) {
      var response = stream.read();
      if (response.hasError()) throw new AssertionError(response);
      print(response.getCorrelationId(), response.getResponse().getPartitions(0).getBaseOffset());
    }
  }

  static void read(String kind, long number) throws Exception {
    var request = ReadRequest.newBuilder().setTopic(topic);
    request.getStopBuilder().setAnchor(Anchor.ANCHOR_LATEST);
    if (kind.equals("offset")) {
      request.getStartBuilder().setOffset(number);
    } else {
      request.getStartBuilder().getTimeBuilder().setSeconds(number / 1000).setNanos((int) (number % 1000) * 1_000_000);
    }
    var stream = consumer.read(request.build());
    while (stream.hasNext()) {
      for (var record : stream.read().getRecordsList()) {
        var rest = new StringJoiner(" ").add(show(record.hasValue(), record.getValue()));
        record.getHeadersList().forEach(h -> rest.add(h.getKey() + "=" + show(h.hasValue(), h.getValue())));
        print(record.getOffset(), show(record.hasKey(), record.getKey()), rest);
      }
    }
  }

  static void member(String memberId, int timeoutMs) throws Exception {
    var stream = groups.consume();
    var subscribe = Subscribe.newBuilder().setGroup(topic).addTopics(topic).setMemberId(memberId);
    stream.write(ConsumeRequest.newBuilder().setSubscribe(subscribe.setSessionTimeoutMs(timeoutMs)).build());
    while (stream.hasNext()) {
      var response = stream.read();
      var fetched = response.getFetched();
      if (fetched.hasError() || response.getCommitted().hasError()) throw new AssertionError(response);
      if (response.hasCommitted()) print("committed", response.getCommitted().getCorrelationId());
      for (var record : fetched.getRecordsList()) {
        var value = record.getValue().toStringUtf8();
        print(fetched.getTopicPartition().getPartition(), record.getOffset(), value);
        var commit = CommitOffsets.newBuilder().setCorrelationId(record.getOffset() + 1);
        commit.addOffsetsBuilder().setTopicPartition(fetched.getTopicPartition()).setNextOffset(record.getOffset() + 1);
        if (!value.equals("hold")) stream.write(ConsumeRequest.newBuilder().setCommit(commit).build());
        if (value.equals("leave")) stream.halfClose();
      }
    }
  }

  static void commit() throws Exception {
    var request = CommitOffsetsRequest.newBuilder().setGroup(topic);
    request.addOffsetsBuilder().setNextOffset(2).setMetadata("note").getTopicPartitionBuilder().setTopic(topic);
    groups.commitOffsets(request.build());
    for (var offset : groups.fetchOffsets(FetchOffsetsRequest.newBuilder().setGroup(topic).build()).getOffsetsList()) {
      print(offset.getTopicPartition().getPartition(), offset.getNextOffset(), offset.getMetadata());
    }
  }

  static void errors() throws Exception {
    report(() -> admin.createTopic(CreateTopicRequest.newBuilder().setTopic(topic).build()));
    report(() -> producer.produce(numbered(0).setExpectedNextOffset(7).build()));
    report(() -> consumer.read(ReadRequest.newBuilder().setTopic("missing").build()).read());
    var partition = FetchPartition.newBuilder().setTopicPartition(TopicPartition.newBuilder().setTopic(topic));
    partition.getStartBuilder().setOffset(7);
    var error = consumer.fetch(FetchRequest.newBuilder().addPartitions(partition).build()).getPartitions(0).getError();
    print(error.getReason(), error.getMetadataOrThrow("high_watermark"));
  }

  static void report(Callable<?> call) throws Exception {
    try {
      call.call();
    } catch (StatusException error) {
      var reason = error.getTrailers().get(Metadata.Key.of("mq-reason", Metadata.ASCII_STRING_MARSHALLER));
      var retriable = error.getTrailers().get(Metadata.Key.of("mq-retriable", Metadata.ASCII_STRING_MARSHALLER));
      print(error.getStatus().getCode().value(), reason, retriable);
    }
  }

  static void retry() throws Exception {
    var created = producer.initProducer(InitProducerRequest.getDefaultInstance());
    var identity = ProducerIdentity.newBuilder();
    identity.setProducerId(created.getProducerId()).setProducerEpoch(created.getProducerEpoch());
    for (var lines = new Scanner(System.in); lines.hasNextInt(); ) {
      int number = lines.nextInt();
      var request = numbered(number).setProducer(identity.setBaseSequence(number)).build();
      while (true) {
        try {
          var result = ProducerServiceGrpc.newBlockingV2Stub(channels.get(0)).produce(request).getPartitions(0);
          print(result.getBaseOffset(), result.getDuplicate());
          break;
        } catch (StatusException error) {
          if (!Set.of(Status.Code.UNAVAILABLE, Status.Code.UNKNOWN).contains(error.getStatus().getCode())) throw error;
          Collections.rotate(channels, -1);
          Thread.sleep(100);
        }
      }
    }
  }
}
