package mq.client;

import com.google.protobuf.ByteString;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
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
  static final Ack RETURN = Ack.newBuilder().setAction(AckAction.ACK_ACTION_RETURN).build();

  /** The broker's limit for one request. */
  private static final int TOKENS_MAX = 10_000;

  /** Lets a request cross a slow link before the worker takes the delay for silence. */
  private static final int RESULTS_BYTES_MAX = 256 << 10;

  private List<Entry> unsent = new ArrayList<>();

  /** The requests in flight, oldest first. */
  private final Deque<Request> sent = new ArrayDeque<>();

  /** Those that failed with a transient error. */
  private final List<Entry> refused = new ArrayList<>();

  private long lastId;

  /** Only a renewal has a future. Once that is complete, the renewal is not sent again. */
  private record Entry(ByteString token, Ack decision, CompletableFuture<Void> renewed) {
    boolean isRenewal() {
      return renewed != null;
    }
  }

  private record Request(long id, List<Entry> entries) {}

  /** Returns the decision for a job whose handler has thrown, or whose send has failed. */
  static Ack decisionFor(Throwable error) {
    if (error instanceof PostponeException postponement) {
      return postpone(postponement.delayMs);
    }

    var decision = Ack.newBuilder().setReason(DeadLetters.reason(error));
    if (error instanceof RetryAfterException retry) {
      decision.setDelayMs(retry.delayMs);
    }
    boolean isRejected = error instanceof RejectException;
    return decision
        .setAction(isRejected ? AckAction.ACK_ACTION_REJECT : AckAction.ACK_ACTION_RELEASE)
        .build();
  }

  /** The result may be null. */
  static Ack accept(ByteString result) {
    return result == null ? ACCEPT : ACCEPT.toBuilder().setResult(result).build();
  }

  static Ack postpone(long delayMs) {
    return Ack.newBuilder().setAction(AckAction.ACK_ACTION_POSTPONE).setPostponeMs(delayMs).build();
  }

  void add(ByteString token, Ack decision) {
    unsent.add(new Entry(token, decision, null));
  }

  /** Returns a future that completes with the broker's answer. */
  CompletableFuture<Void> renew(ByteString token, int holdMs) {
    Ack decision =
        Ack.newBuilder().setAction(AckAction.ACK_ACTION_RENEW).setDelayMs(holdMs).build();
    var renewed = new CompletableFuture<Void>();
    unsent.add(new Entry(token, decision, renewed));
    return renewed;
  }

  /** Fails a job's unanswered renewals, which could otherwise lock it again after its outcome. */
  void failRenewals(ByteString token) {
    all()
        .filter(it -> it.isRenewal() && it.token.equals(token))
        .forEach(it -> it.renewed.completeExceptionally(MqException.lockLost()));
  }

  boolean isInFlight() {
    return !sent.isEmpty();
  }

  boolean isEmpty() {
    return unsent.isEmpty() && sent.isEmpty() && refused.isEmpty();
  }

  void send(Consumer<WorkRequest> stream) {
    unsent.removeIf(it -> it.isRenewal() && it.renewed.isDone());
    for (int first = 0; first < unsent.size(); ) {
      List<Entry> entries = List.copyOf(unsent.subList(first, endOfRequest(first)));
      first += entries.size();

      var request = StreamingAck.newBuilder().setCorrelationId(++lastId);
      Map<Ack, Ack.Builder> byDecision = new HashMap<>();
      for (Entry entry : entries) {
        if (entry.decision.hasResult()) {
          request.addAcks(entry.decision.toBuilder().addLockTokens(entry.token));
        } else {
          byDecision.computeIfAbsent(entry.decision, Ack::toBuilder).addLockTokens(entry.token);
        }
      }
      byDecision.values().forEach(request::addAcks);
      sent.add(new Request(lastId, entries));
      stream.accept(WorkRequest.newBuilder().setAck(request).build());
    }
    unsent.clear();
  }

  /** Returns the index after the last unsent entry that shares a request with the first. */
  private int endOfRequest(int first) {
    int limit = Math.min(first + TOKENS_MAX, unsent.size());
    int end = first;
    for (int resultsBytes = 0; end < limit && resultsBytes < RESULTS_BYTES_MAX; end++) {
      resultsBytes += unsent.get(end).decision.getResult().size();
    }
    return end;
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
        } else if (entry.isRenewal() && error == null) {
          entry.renewed.complete(null);
        } else if (entry.isRenewal()) {
          entry.renewed.completeExceptionally(error);
        } else if (error != null && !isHarmless(entry.decision, error)) {
          lost = error;
        }
      }
    }
    return lost;
  }

  /** A job that was to be delivered again does not need its lock any more. */
  private static boolean isHarmless(Ack decision, MqException error) {
    AckAction action = decision.getAction();
    boolean isFinal =
        action == AckAction.ACK_ACTION_ACCEPT || action == AckAction.ACK_ACTION_REJECT;
    return decision == RETURN || (!isFinal && error.is("LOCK_LOST"));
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
    return all().filter(it -> it.decision != RETURN && !it.isRenewal()).map(Entry::token).toList();
  }

  private Stream<Entry> all() {
    return Stream.concat(sent.stream().map(Request::entries), Stream.of(refused, unsent))
        .flatMap(List::stream);
  }
}
