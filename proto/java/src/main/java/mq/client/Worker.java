package mq.client;

import com.google.protobuf.ByteString;
import io.grpc.Metadata;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Deque;
import java.util.IdentityHashMap;
import java.util.Set;
import java.util.UUID;
import mq.v1.Ack;
import mq.v1.AckAction;
import mq.v1.LockedRecords;
import mq.v1.QueueServiceGrpc;
import mq.v1.StreamingPullStop;
import mq.v1.WorkClose;
import mq.v1.WorkHeartbeat;
import mq.v1.WorkRequest;
import mq.v1.WorkResponse;
import mq.v1.WorkStart;

/**
 * A worker's session. A job moves from waiting to running to the acks, and is forgotten when the
 * broker has answered.
 */
final class Worker extends Session<WorkRequest, WorkResponse> {
  /** Lets the broker notice a frozen worker behind a proxy that answers pings itself. */
  private static final int HEARTBEAT_TIMEOUT_MS = 60_000;

  private static final int HEARTBEAT_INTERVAL_MS = HEARTBEAT_TIMEOUT_MS / 4;

  /** The number of characters that a dead letter keeps. */
  private static final int REASON_LENGTH_MAX = 200;

  private final WorkStart.Builder start;
  private final WorkerBuilder.Handler handler;
  private final Deque<Locked> waiting = new ArrayDeque<>();

  /** Also has the jobs whose handlers have returned, and whose sends are not settled yet. */
  private final Set<Locked> running = Collections.newSetFromMap(new IdentityHashMap<>());

  private final Acks acks = new Acks();
  private long heartbeatAt = Long.MIN_VALUE;
  private boolean hasSentStop;
  private boolean hasStopped;

  /**
   * A job is returned unless it has begun by beginBy, because its lock might otherwise expire and
   * cost an attempt.
   */
  private record Locked(Job job, ByteString token, long beginBy) {}

  Worker(Brokers brokers, Ledger ledger, WorkStart.Builder start, WorkerBuilder.Handler handler) {
    super(brokers, ledger, QueueServiceGrpc.getWorkMethod());
    this.start =
        start
            .setSessionId(UUID.randomUUID().toString())
            .setHeartbeatTimeoutMs(HEARTBEAT_TIMEOUT_MS);
    this.handler = handler;
  }

  @Override
  synchronized void start() {
    super.start();
    for (int number = 1; number <= start.getConcurrency(); number++) {
      startHandlerThread(
          "mq-worker-" + number,
          () -> {
            for (Locked locked = take(); locked != null; locked = take()) {
              handle(locked);
            }
          });
    }
  }

  /** Returns null once the worker is stopping. */
  private synchronized Locked take() {
    awaitState(() -> isStopping || !waiting.isEmpty());
    if (isStopping) {
      return null;
    }
    running.add(waiting.getFirst());
    return waiting.removeFirst();
  }

  private void handle(Locked locked) {
    Ledger.Mark before = ledger.mark();
    Ack decision = decide(locked.job);
    // The next job need not wait for this one's sends.
    ledger
        .afterSends(before)
        .thenAccept(
            lost ->
                change(
                    () -> {
                      running.remove(locked);
                      acks.add(locked.token, lost == null ? decision : Acks.RELEASE);
                    }));
  }

  private Ack decide(Job job) {
    try {
      handler.handle(job);
      return Acks.ACCEPT;
    } catch (RetryAfterException retry) {
      return Acks.RELEASE.toBuilder().setDelayMs(retry.delayMs).build();
    } catch (RejectException rejection) {
      String reason = rejection.getMessage();
      return Ack.newBuilder()
          .setAction(AckAction.ACK_ACTION_REJECT)
          .setReason(reason.substring(0, Math.min(reason.length(), REASON_LENGTH_MAX)))
          .build();
    } catch (Throwable error) {
      Brokers.LOG.warn("attempt {} of {} has failed", job.attempt(), job.message(), error);
      return Acks.RELEASE;
    } finally {
      Thread.interrupted(); // an interrupt of this job must not fail the next one
    }
  }

  @Override
  WorkRequest firstRequest(Metadata headers) {
    var first =
        start
            .setStreamNumber(start.getStreamNumber() + 1)
            .clone()
            .addAllHeldLockTokens(acks.heldTokens());
    running.forEach(locked -> first.addHeldLockTokens(locked.token));
    return WorkRequest.newBuilder().setStart(isStopping ? first.setConcurrency(0) : first).build();
  }

  @Override
  void received(WorkResponse response) {
    switch (response.getEventCase()) {
      case STARTED -> {
        isOpen = true;
        opened.complete(null);
      }
      case LOCKED -> locked(response.getLocked());
      case ACKED -> {
        MqException lost = acks.answered(response.getAcked());
        if (lost != null) {
          Brokers.LOG.warn("a job of {} may run again: {}", start.getGroup(), lost.getMessage());
        }
      }
      case RECLAIM -> returnWaiting();
      case STOPPED -> hasStopped = true;
      default -> Brokers.LOG.debug("ignoring an event of a later version");
    }
  }

  private void locked(LockedRecords locked) {
    Instant expiresAt = Instant.now().plusMillis(locked.getLockMs());
    long beginBy = Brokers.now() + locked.getLockMs() / 2;
    for (var delivery : locked.getDeliveriesList()) {
      var job =
          new Job(
              Message.received(locked.getTopicPartition(), delivery.getRecord()),
              delivery.getAttempt(),
              expiresAt);
      waiting.add(new Locked(job, delivery.getLockToken(), beginBy));
      notify();
    }
  }

  @Override
  void tick() {
    long now = Brokers.now();
    if (!waiting.isEmpty() && now > waiting.getFirst().beginBy) {
      returnWaiting();
    }
    if (!isOpen) {
      return;
    }

    // Acknowledgements do not wait longer than a tick for those in flight, which an unavailable
    // partition may hold up.
    acks.retryRefused();
    acks.send(this::send);
    if (now > heartbeatAt) {
      heartbeatAt = now + HEARTBEAT_INTERVAL_MS;
      send(WorkRequest.newBuilder().setHeartbeat(WorkHeartbeat.getDefaultInstance()).build());
    }
  }

  @Override
  void sendDue() {
    if (isStopping) {
      returnWaiting();
    }
    if (isStopping && !hasSentStop) {
      hasSentStop = true;
      send(WorkRequest.newBuilder().setStop(StreamingPullStop.getDefaultInstance()).build());
    }
    if (!acks.isInFlight()) {
      acks.send(this::send);
    }
    if (hasStopped && running.isEmpty() && acks.isEmpty()) {
      send(WorkRequest.newBuilder().setClose(WorkClose.getDefaultInstance()).build());
      leave();
    }
  }

  @Override
  boolean disconnected(MqException error) {
    hasSentStop = false;
    hasStopped = false;
    acks.retryAll();
    returnWaiting();
    return error.isTransient();
  }

  /** Gives back the jobs that no handler has seen. No attempt is counted for them. */
  private void returnWaiting() {
    waiting.forEach(locked -> acks.add(locked.token, Acks.RETURN));
    waiting.clear();
  }

  @Override
  boolean isBusy() {
    return !running.isEmpty();
  }

  @Override
  boolean hasUnconfirmed() {
    return !acks.isEmpty();
  }

  @Override
  MqException unconfirmed() {
    return acks.heldTokens().isEmpty()
        ? null
        : MqException.unconfirmed(
            "the last acknowledgements are unconfirmed, so their jobs may run again");
  }

  @Override
  public String toString() {
    return "the worker of " + start.getGroup();
  }
}
