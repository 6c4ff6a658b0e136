package mq.client;

import com.google.protobuf.ByteString;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Stream;
import mq.v1.Ack;
import mq.v1.AckAction;
import mq.v1.AckResult;
import mq.v1.StreamingAck;
import mq.v1.WorkRequest;

/**
 * Holds a worker's acknowledgements until the broker has answered them. A decision is an Ack
 * without lock tokens.
 */
final class Acks {
  static final Ack ACCEPT = Ack.newBuilder().setAction(AckAction.ACK_ACTION_ACCEPT).build();
  static final Ack RELEASE = Ack.newBuilder().setAction(AckAction.ACK_ACTION_RELEASE).build();
  static final Ack RETURN = Ack.newBuilder().setAction(AckAction.ACK_ACTION_RETURN).build();

  /** The broker's limit for one request. */
  private static final int TOKENS_MAX = 10_000;

  private List<Entry> unsent = new ArrayList<>();

  /** The requests in flight, oldest first. */
  private final Deque<Request> sent = new ArrayDeque<>();

  /** Those that failed with a transient error. */
  private final List<Entry> refused = new ArrayList<>();

  private long lastId;

  private record Entry(ByteString token, Ack decision) {}

  private record Request(long id, List<Entry> entries) {}

  void add(ByteString token, Ack decision) {
    unsent.add(new Entry(token, decision));
  }

  boolean isInFlight() {
    return !sent.isEmpty();
  }

  boolean isEmpty() {
    return unsent.isEmpty() && sent.isEmpty() && refused.isEmpty();
  }

  void send(Consumer<WorkRequest> stream) {
    for (int first = 0; first < unsent.size(); first += TOKENS_MAX) {
      List<Entry> entries =
          List.copyOf(unsent.subList(first, Math.min(first + TOKENS_MAX, unsent.size())));
      Map<Ack, Ack.Builder> byDecision = new HashMap<>();
      entries.forEach(
          it -> byDecision.computeIfAbsent(it.decision, Ack::toBuilder).addLockTokens(it.token));

      var request = StreamingAck.newBuilder().setCorrelationId(++lastId);
      byDecision.values().forEach(request::addAcks);
      sent.add(new Request(lastId, entries));
      stream.accept(WorkRequest.newBuilder().setAck(request).build());
    }
    unsent.clear();
  }

  /**
   * Takes the result of all requests up to one. Returns an error if a job's outcome was refused for
   * good, or null.
   */
  MqException answered(AckResult result) {
    Map<ByteString, MqException> errors = new HashMap<>();
    for (var failure : result.getFailuresList()) {
      MqException error = MqException.of(failure.getError());
      failure.getLockTokensList().forEach(token -> errors.put(token, error));
    }

    MqException lost = null;
    while (isInFlight() && sent.getFirst().id <= result.getCorrelationId()) {
      for (Entry entry : sent.removeFirst().entries) {
        MqException error = errors.isEmpty() ? null : errors.get(entry.token);
        if (error != null && error.isTransient()) {
          refused.add(entry);
        } else if (error != null && entry.decision != RETURN) {
          lost = error;
        }
      }
    }
    return lost;
  }

  void retryRefused() {
    unsent.addAll(refused);
    refused.clear();
  }

  /** Keeps everything for the next stream. Lock tokens are valid on every broker. */
  void retryAll() {
    unsent = new ArrayList<>(all().toList());
    sent.clear();
    refused.clear();
  }

  /** Lists the jobs that must stay locked until their acknowledgements arrive. */
  List<ByteString> heldTokens() {
    return all().filter(it -> it.decision != RETURN).map(Entry::token).toList();
  }

  private Stream<Entry> all() {
    return Stream.concat(sent.stream().map(Request::entries), Stream.of(refused, unsent))
        .flatMap(List::stream);
  }
}
