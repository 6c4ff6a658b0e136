package mq.client;

import io.grpc.Metadata;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import mq.v1.AwaitJobsRequest;
import mq.v1.AwaitJobsResponse;
import mq.v1.JobAnswer;
import mq.v1.JobRef;
import mq.v1.JobServiceGrpc;
import mq.v1.JobWait;

/**
 * The session in which a client waits for jobs. Each wait is unsent, open or refused. The session
 * stops when it is idle, and the next wait then starts another.
 */
final class Waits extends Session<AwaitJobsRequest, AwaitJobsResponse> {
  /** A broker is not told when a caller gives up, so longer waits are renewed instead. */
  private static final int WAIT_MAX_MS = 60_000;

  /** How late an answer may be before the broker counts as silent. */
  private static final long ANSWER_GRACE_MS = 10_000;

  /** The number at which a broker stops reading. */
  private static final int OPEN_WAITS_MAX = 100_000;

  private static final int MESSAGE_WAITS_MAX = 1_000;

  /** How often refused waits are repeated, and all waits are looked at. */
  private static final int SWEEP_INTERVAL_TICKS = 3;

  /** How often one broker may refuse a wait in a row. The broker may be cut off from its peers. */
  private static final int REFUSALS_MAX = 8;

  /** Keeps the stream open for the next call of a sequence. */
  private static final long IDLE_MS = 2_000;

  private final Deque<Wait> unsent = new ArrayDeque<>();

  /** Those that the broker has not answered, by correlation id. Some may be abandoned. */
  private final Map<Long, Wait> open = new HashMap<>();

  private final List<Wait> refused = new ArrayList<>();
  private long lastId;
  private long busyAt = Brokers.now();
  private long ticksCount;

  /** True while a thread is about to send the waits that have arrived. */
  private boolean isFlushing;

  /** One blocked caller. */
  static final class Wait {
    /** Is cancelled when the caller gives up. */
    private final CompletableFuture<mq.v1.JobStatus> status = new CompletableFuture<>();

    private final String topic;
    private final long began = Brokers.now();
    private final long timeoutMs;

    /** The transient error that keeps the wait from a broker, or null. */
    private volatile MqException lastError;

    // The session's monitor guards the fields below.
    private JobRef job;
    private long answerBy;
    private int refusalsCount;

    Wait(JobRef job, long timeoutMs) {
      this.job = job;
      this.timeoutMs = timeoutMs;
      topic = job.getTopic();
    }

    mq.v1.JobStatus await() throws TimeoutException {
      try {
        return status.get(timeoutMs, TimeUnit.MILLISECONDS);
      } catch (ExecutionException error) {
        throw ((MqException) error.getCause()).withOutcome(false);
      } catch (InterruptedException error) {
        throw MqException.interrupted();
      } catch (TimeoutException error) {
        throw Jobs.timedOut("the job in " + topic + " has not ended", timeoutMs, lastError);
      } finally {
        status.cancel(false);
      }
    }

    private boolean isWanted() {
      return !status.isDone();
    }
  }

  Waits(Brokers brokers, Wait first) {
    super(brokers, JobServiceGrpc.getAwaitJobsMethod());
    unsent.add(first);
  }

  /** Returns false if the session has stopped. */
  synchronized boolean add(Wait wait) {
    if (isStopping) {
      return false;
    }

    unsent.add(wait);
    // The waits that arrive until the other thread runs share a message.
    if (!isFlushing) {
      isFlushing = true;
      brokers.threads.execute(() -> change(() -> isFlushing = false));
    }
    return true;
  }

  @Override
  AwaitJobsRequest firstRequest(Metadata headers) {
    return nextRequest();
  }

  @Override
  void began() {
    isOpen = true;
    advance();
  }

  @Override
  void sendDue() {
    for (var request = nextRequest(); request != null; request = nextRequest()) {
      send(request);
    }
  }

  /** Returns null if nothing can be sent. */
  private AwaitJobsRequest nextRequest() {
    if (unsent.isEmpty()) {
      return null;
    }

    long now = Brokers.now();
    var request = AwaitJobsRequest.newBuilder();
    while (!unsent.isEmpty()
        && request.getWaitsCount() < MESSAGE_WAITS_MAX
        && open.size() < OPEN_WAITS_MAX) {
      Wait wait = unsent.removeFirst();
      if (wait.isWanted()) {
        int waitMs = Math.clamp(wait.timeoutMs - (now - wait.began), 1, WAIT_MAX_MS);
        wait.answerBy = now + waitMs + ANSWER_GRACE_MS;
        open.put(++lastId, wait);
        request.addWaits(
            JobWait.newBuilder().setCorrelationId(lastId).setJob(wait.job).setWaitMs(waitMs));
        busyAt = now;
      }
    }
    return request.getWaitsCount() == 0 ? null : request.build();
  }

  @Override
  void received(AwaitJobsResponse response) {
    MqException lasting = null;
    for (JobAnswer answer : response.getAnswersList()) {
      Wait wait = open.remove(answer.getCorrelationId());
      if (wait == null) {
        continue;
      }

      if (answer.hasError()) {
        refuse(wait, MqException.of(answer.getError()));
      } else {
        answer(wait, answer.getStatus());
      }
      if (wait.refusalsCount >= REFUSALS_MAX) {
        lasting = wait.lastError;
      }
    }

    if (lasting != null) {
      failStream(lasting);
    }
  }

  private void refuse(Wait wait, MqException error) {
    if (error.isTransient()) {
      wait.lastError = error;
      wait.refusalsCount++;
      refused.add(wait);
    } else {
      wait.status.completeExceptionally(error);
    }
  }

  private void answer(Wait wait, mq.v1.JobStatus status) {
    if (JobStatus.State.of(status.getState()).hasEnded()) {
      wait.status.complete(status);
      return;
    }

    // With only an ID, the renewal could find a later job than the one that was awaited.
    if (!wait.job.hasOffset()) {
      wait.job = wait.job.toBuilder().setOffset(status.getOffset()).build();
    }
    wait.lastError = null;
    wait.refusalsCount = 0;
    unsent.add(wait);
  }

  @Override
  void tick() {
    if (++ticksCount % SWEEP_INTERVAL_TICKS != 0) {
      return;
    }
    unsent.addAll(refused);
    refused.clear();
    unsent.removeIf(wait -> !wait.isWanted());

    long now = Brokers.now();
    if (!unsent.isEmpty() || open.values().stream().anyMatch(Wait::isWanted)) {
      busyAt = now;
    }
    if (now - busyAt >= IDLE_MS) {
      beginStopping(null);
    } else if (isOpen && open.values().stream().anyMatch(wait -> now > wait.answerBy)) {
      dropSilentStream();
    }
  }

  @Override
  boolean disconnected(MqException error) {
    takeBackAll();
    for (Wait wait : unsent) {
      wait.lastError = error;
      wait.refusalsCount = 0;
    }
    return error.isTransient();
  }

  /** The error is null only if the session is idle. */
  @Override
  void beginStopping(MqException error) {
    super.beginStopping(error);
    takeBackAll();
    unsent.stream()
        .filter(Wait::isWanted)
        .forEach(wait -> wait.status.completeExceptionally(error));
    unsent.clear();
    abandonStream();
  }

  private void takeBackAll() {
    unsent.addAll(open.values());
    unsent.addAll(refused);
    open.clear();
    refused.clear();
  }

  @Override
  boolean isBusy() {
    return false;
  }

  @Override
  boolean hasUnconfirmed() {
    return false;
  }

  @Override
  MqException unconfirmed() {
    return null;
  }

  @Override
  public String toString() {
    return "the stream that waits for jobs";
  }
}
