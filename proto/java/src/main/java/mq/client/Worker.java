package mq.client;

import com.google.protobuf.ByteString;
import io.grpc.Metadata;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Deque;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import mq.client.Job.Signal;
import mq.v1.Ack;
import mq.v1.LockedRecords;
import mq.v1.LossCause;
import mq.v1.QueueServiceGrpc;
import mq.v1.StreamingPullStop;
import mq.v1.WorkClose;
import mq.v1.WorkHeartbeat;
import mq.v1.WorkLost;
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

  private static final WorkRequest HEARTBEAT =
      WorkRequest.newBuilder().setHeartbeat(WorkHeartbeat.getDefaultInstance()).build();

  /** A worker that holds jobs asks for a sign of life after each second of silence. */
  private static final int PROBE_INTERVAL_TICKS = 1_000 / TICK_MS;

  /** Leaves time to try other brokers within the 10 s by which a session outlives its stream. */
  private static final int SILENT_TICKS_MAX = 3 * PROBE_INTERVAL_TICKS;

  /** The answer to a delivery of a job whose earlier deliveries occupy too many handlers. */
  private static final Ack MAKE_WAY = Acks.postpone(1_000);

  private final WorkStart.Builder start;
  private final WorkerBuilder.Handler handler;

  /** Null if a stop waits for all handlers. */
  private final Integer stopTimeoutMs;

  private final Deque<Job> waiting = new ArrayDeque<>();

  /** Also has the jobs whose handlers have returned, and whose sends are not settled yet. */
  private final Set<Job> running = Collections.newSetFromMap(new IdentityHashMap<>());

  private final Acks acks = new Acks();
  private long heartbeatAt = Long.MIN_VALUE;
  private long handBackAt = Long.MAX_VALUE;
  private boolean hasSentStop;
  private boolean hasStopped;

  Worker(
      Brokers brokers,
      WorkStart.Builder start,
      Integer stopTimeoutMs,
      WorkerBuilder.Handler handler) {
    super(brokers, QueueServiceGrpc.getWorkMethod());
    this.start =
        start
            .setSessionId(UUID.randomUUID().toString())
            .setHeartbeatTimeoutMs(HEARTBEAT_TIMEOUT_MS);
    this.stopTimeoutMs = stopTimeoutMs;
    this.handler = handler;
  }

  @Override
  synchronized void start() {
    super.start();
    Lifetime lifetime = Lifetime.KEEPS_PROGRAM_ALIVE;
    // A handler that is left behind must not keep the JVM alive, so an idle thread does that.
    if (stopTimeoutMs != null) {
      startHandlerThread("mq-worker", lifetime, () -> {});
      lifetime = Lifetime.DAEMON;
    }

    for (int number = 1; number <= start.getConcurrency(); number++) {
      startHandlerThread(
          "mq-worker-" + number,
          lifetime,
          () -> {
            for (Job job = take(); job != null; job = take()) {
              handle(job);
            }
          });
    }
  }

  /** Returns null once the worker is stopping. */
  private synchronized Job take() {
    while (true) {
      awaitState(() -> isStopping || !waiting.isEmpty());
      if (isStopping) {
        return null;
      }

      Job job = waiting.removeFirst();
      if (job.isRedelivered() && hasItsShareOfHandlers(job)) {
        change(() -> acks.add(job.token(), MAKE_WAY));
        continue;
      }

      // Interrupts are sent under the monitor, so none for an earlier job can follow this point.
      Thread.interrupted();
      job.thread = Thread.currentThread();
      running.add(job);
      return job;
    }
  }

  /** Without this limit, the retries of one job that hangs would occupy every handler. */
  private boolean hasItsShareOfHandlers(Job job) {
    long count =
        running.stream()
            .filter(it -> it.thread != null && it.message().isSameRecord(job.message()))
            .count();
    return count >= Math.max(start.getConcurrency() / 2, 1);
  }

  private void handle(Job job) {
    HandlerThread thread = HandlerThread.current();
    thread.beginHandler();
    Throwable error = callHandler(job);

    HandlerSends sends;
    synchronized (this) {
      job.thread = null;
      sends = thread.endHandler();
      if (sends == null && error == null) {
        answer(job, Acks.accept(job.result));
        advance();
        return;
      }
    }

    Ack decision = error == null ? Acks.accept(job.result) : decide(job, error);
    if (sends == null) {
      change(() -> answer(job, decision));
      return;
    }
    // The next job need not wait for this one's sends.
    sends
        .outcome()
        .thenAccept(
            lost -> {
              Ack outcome = lost == null ? decision : decide(job, lost);
              change(() -> answer(job, outcome));
            });
  }

  private Throwable callHandler(Job job) {
    try {
      handler.handle(job);
      return null;
    } catch (Throwable error) {
      return error;
    }
  }

  private static Ack decide(Job job, Throwable error) {
    // A handler that obeys such a signal has not failed.
    if (job.signal != null && job.signal != Signal.TIMED_OUT) {
      return Acks.RETURN;
    }

    boolean isChosen =
        error instanceof RetryAfterException
            || error instanceof PostponeException
            || error instanceof RejectException;
    if (!isChosen) {
      Brokers.LOG.warn("{} has failed", job, error);
    }
    return Acks.decisionFor(error);
  }

  /** Does nothing for a job that was handed back at the stop timeout. */
  private void answer(Job job, Ack decision) {
    if (running.remove(job)) {
      failRenewals(job);
      if (job.progress != null) {
        job.progress.end();
      }
      acks.add(job.token(), decision);
    }
  }

  /** Tells a handler to stop. Only a job's first signal counts. */
  private void signal(Job job, Signal signal) {
    if (signal == Signal.TIMED_OUT && job.thread != null && !job.isOverdue) {
      job.isOverdue = true;
      Brokers.LOG.warn(
          "the handler of {} is still running after its hold time, on the thread {}",
          job,
          job.thread.getName());
    }
    if (job.signal != null) {
      return;
    }

    job.signal = signal;
    failRenewals(job);
    if (job.thread != null) {
      job.thread.interrupt();
    }
  }

  synchronized CompletableFuture<Void> extend(Job job, int holdMs) {
    if (job.signal != null || !running.contains(job)) {
      throw MqException.lockLost();
    }

    job.wasExtended = true;
    CompletableFuture<Void> renewed = acks.renew(job.token(), holdMs);
    var giveUp =
        brokers.timer.schedule(
            () ->
                renewed.completeExceptionally(
                    MqException.unconfirmed("the extension is unconfirmed")),
            brokers.timeoutMs,
            TimeUnit.MILLISECONDS);
    renewed.whenComplete((result, error) -> giveUp.cancel(false));

    // The answer arrives under the monitor, so no tick sees the old time after it.
    var moved =
        renewed.thenRun(
            () -> {
              job.timeOutAt = Brokers.now() + holdMs;
              job.expiresAt = Instant.now().plusMillis(holdMs);
            });
    advance();
    return moved;
  }

  synchronized void reportProgress(Job job, String text) {
    if (job.signal != null || !running.contains(job)) {
      return;
    }

    if (job.progress == null) {
      job.progress = new Progress(brokers, start.getGroup(), job.token());
    }
    job.progress.set(text);
  }

  private void failRenewals(Job job) {
    if (job.wasExtended) {
      acks.failRenewals(job.token());
    }
  }

  @Override
  WorkRequest firstRequest(Metadata headers) {
    var first =
        start
            .setStreamNumber(start.getStreamNumber() + 1)
            .clone()
            .addAllHeldLockTokens(acks.heldTokens());
    running.forEach(job -> first.addHeldLockTokens(job.token()));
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
      case LOST -> lost(response.getLost());
      case ALIVE -> Brokers.LOG.trace("the broker is alive");
      case RECLAIM -> returnWaiting();
      case STOPPED -> hasStopped = true;
      default -> Brokers.LOG.debug("ignoring an event of a later version");
    }
  }

  private void locked(LockedRecords locked) {
    Instant expiresAt = Instant.now().plusMillis(locked.getLockMs());
    long now = Brokers.now();
    for (var delivery : locked.getDeliveriesList()) {
      Message message = Message.received(locked.getTopicPartition(), delivery.getRecord());
      var job = new Job(this, message, delivery, expiresAt);
      job.beginBy = now + locked.getLockMs() / 2;
      job.timeOutAt = now + locked.getLockMs();
      waiting.add(job);
      notify();
    }
  }

  private void lost(WorkLost lost) {
    Set<ByteString> tokens = Set.copyOf(lost.getLockTokensList());
    Signal signal = signalFor(lost.getCause());
    running.stream()
        .filter(job -> tokens.contains(job.token()))
        .forEach(job -> signal(job, signal));

    for (var jobs = waiting.iterator(); jobs.hasNext(); ) {
      ByteString token = jobs.next().token();
      if (tokens.contains(token)) {
        jobs.remove();
        acks.add(token, Acks.RETURN);
      }
    }
  }

  private static Signal signalFor(LossCause cause) {
    return switch (cause) {
      case LOSS_CAUSE_TIMED_OUT -> Signal.TIMED_OUT;
      case LOSS_CAUSE_CANCELLED -> Signal.CANCELLED;
      default -> Signal.LOST;
    };
  }

  @Override
  void tick() {
    long now = Brokers.now();
    checkDeadlines(now);
    checkSilence();
    if (!isOpen) {
      return;
    }

    // Acknowledgements do not wait longer than a tick for those in flight, which an unavailable
    // partition may hold up.
    acks.retryRefused();
    acks.send(this::send);
    if (now > heartbeatAt) {
      heartbeatAt = now + HEARTBEAT_INTERVAL_MS;
      send(HEARTBEAT);
    }
  }

  private void checkDeadlines(long now) {
    if (!waiting.isEmpty() && now > waiting.getFirst().beginBy) {
      returnWaiting();
    }
    for (Job job : running) {
      if (now > job.timeOutAt) {
        signal(job, Signal.TIMED_OUT);
      }
    }

    if (now >= handBackAt) {
      for (Job job : List.copyOf(running)) {
        signal(job, Signal.STOPPING);
        answer(job, Acks.RETURN);
      }
    }
  }

  private void checkSilence() {
    // A broker may take longer to start a stream that holds no locks.
    boolean awaitsAnswers = isOpen ? !acks.isEmpty() : !acks.heldTokens().isEmpty();
    if (waiting.isEmpty() && running.isEmpty() && !awaitsAnswers) {
      return;
    }

    int silentTicksCount = countSilentTick();
    if (silentTicksCount >= SILENT_TICKS_MAX) {
      dropSilentStream();
    } else if (silentTicksCount > 0 && silentTicksCount % PROBE_INTERVAL_TICKS == 0) {
      send(HEARTBEAT);
    }
  }

  @Override
  void beginStopping(MqException error) {
    if (!isStopping && stopTimeoutMs != null) {
      handBackAt = Brokers.now() + stopTimeoutMs;
    }
    super.beginStopping(error);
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
    if (!error.isTransient()) {
      running.forEach(job -> signal(job, Signal.LOST));
    }
    return error.isTransient();
  }

  /** Gives back the jobs that no handler has seen. No attempt is counted for them. */
  private void returnWaiting() {
    waiting.forEach(job -> acks.add(job.token(), Acks.RETURN));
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
