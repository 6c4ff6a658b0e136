package mq.client;

import io.grpc.Metadata;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import mq.v1.BatchOutcome;
import mq.v1.CallOutcome;
import mq.v1.ProduceManyRequest;
import mq.v1.ProduceManyResponse;
import mq.v1.ProduceOnceRequest;
import mq.v1.ProduceRequest;
import mq.v1.ProducerServiceGrpc;

/** One call of ProduceMany, which hands each outcome to its lane or keyed call as it arrives. */
final class SharedRequest extends Attempt<ProduceManyResponse> {
  /** An upper bound for the tag and the length that precede an encoded message. */
  static final int FRAMING_BYTES = 6;

  private static final int ITEMS_MAX = 16_384;

  private final Sender sender;
  private final long windowBytes;

  /** In the order of the request. An element becomes null when it has had its outcome. */
  private final List<Lane> lanes = new ArrayList<>();

  private final List<KeyedCall> calls = new ArrayList<>();

  /** Null once the request is sent, so that a hanging item does not retain the others' records. */
  private ProduceManyRequest.Builder message = ProduceManyRequest.newBuilder();

  private long sizeBytes;
  private boolean isFull;

  /** The longest that any item allows for its attempt. */
  private long timeoutMs;

  private long sentAt;
  private boolean isReceived;
  private volatile boolean isDisplaced;

  SharedRequest(Sender sender, long windowBytes) {
    super(sender.broker);
    this.sender = sender;
    this.windowBytes = windowBytes;
  }

  /** Takes room in the window, or returns false. The first reservation may exceed the window. */
  boolean reserve(long bytes) {
    boolean fits = sizeBytes + bytes <= windowBytes && lanes.size() + calls.size() < ITEMS_MAX;
    isFull |= !fits;
    if (!fits && sizeBytes > 0) {
      return false;
    }
    sizeBytes += bytes;
    return true;
  }

  void add(Lane lane, ProduceRequest batch) {
    lanes.add(lane);
    message.addBatches(batch);
    timeoutMs = Math.max(timeoutMs, batch.getTimeoutMs());
  }

  void add(KeyedCall call, ProduceOnceRequest request, long limitMs) {
    calls.add(call);
    message.addCalls(request);
    timeoutMs = Math.max(timeoutMs, limitMs);
  }

  boolean isEmpty() {
    return sizeBytes == 0;
  }

  /** True if the window has limited the request. */
  boolean isFull() {
    return isFull;
  }

  long sizeBytes() {
    return sizeBytes;
  }

  long elapsedMs() {
    return Brokers.now() - sentAt;
  }

  List<Sender.Item> unanswered() {
    return Stream.<Sender.Item>concat(lanes.stream(), calls.stream())
        .filter(Objects::nonNull)
        .toList();
  }

  void send(Metadata headers) {
    ProduceManyRequest request = message.build();
    message = null;
    sentAt = Brokers.now();
    var method = ProducerServiceGrpc.getProduceManyMethod();
    start(sender.broker.calls(), method, request, headers, timeoutMs);
  }

  /** Gives up the stream. The unanswered items are repeated, in requests that they share again. */
  void displace() {
    isDisplaced = true;
    cancel("too many requests are open");
  }

  @Override
  public void onMessage(ProduceManyResponse response) {
    List<Runnable> completions = new ArrayList<>();
    List<KeyedCall> answered = new ArrayList<>();
    synchronized (sender.producer) {
      response.getBatchesList().forEach(outcome -> settle(outcome, completions));
      response.getCallsList().forEach(outcome -> settle(outcome, answered));
      if (!isReceived) {
        isReceived = true;
        sender.received(this);
      }
    }

    // The futures of sends run the program's callbacks, whereas a keyed call only wakes its thread.
    if (!completions.isEmpty()) {
      sender.producer.brokers.threads.execute(() -> completions.forEach(Runnable::run));
    }
    answered.forEach(KeyedCall::wake);
  }

  @Override
  public void onClose(Status status, Metadata trailers) {
    synchronized (sender.producer) {
      if (!isReceived) {
        sender.failedUnreceived(this, failureOf(status, trailers));
        return;
      }

      sender.ended(this);
      List<Sender.Item> items = unanswered();
      if (!items.isEmpty()) {
        MqException error = failureOf(status, trailers).withOutcome(true);
        items.forEach(item -> item.failed(error));
      }
    }
  }

  private void settle(BatchOutcome outcome, List<Runnable> completions) {
    Lane lane = lanes.set(outcome.getIndex(), null);
    if (outcome.hasError()) {
      lane.failed(MqException.of(outcome.getError()));
    } else {
      completions.add(lane.stored(outcome.getResponse().getPartitions(0).getBaseOffset()));
    }
  }

  private void settle(CallOutcome outcome, List<KeyedCall> answered) {
    KeyedCall call = calls.set(outcome.getIndex(), null);
    if (outcome.hasError()) {
      call.failed(MqException.of(outcome.getError()));
    } else {
      call.stored(outcome.getResponse());
      answered.add(call);
    }
  }

  private MqException failureOf(Status status, Metadata trailers) {
    if (status.isOk() || isDisplaced) {
      return MqException.unconfirmed(sender.broker.address + " has not confirmed the records");
    }
    return errorOf(status, trailers);
  }
}
