package mq.client;

import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.ConnectivityState;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;

/**
 * The base of consumers, workers and waits: a series of streams, of which one at a time is open.
 *
 * <p>The session's monitor guards its state. gRPC's threads take it, so it is never held during a
 * handler or a token function.
 */
abstract class Session<Q, R> {
  /** How often failed requests are repeated and deadlines are checked. */
  static final int TICK_MS = 100;

  /**
   * Limits the wait for the last commits and acknowledgements. Without a stream, a broker ends a
   * session after as long.
   */
  private static final long CLOSE_TIMEOUT_MS = 10_000;

  private static final long CONNECT_TIMEOUT_MS = 5_000;

  private static final long EXIT_CHECK_INTERVAL_MS = 1_000;

  final Brokers brokers;

  /** Completes when the broker has first accepted the session. */
  final CompletableFuture<Void> opened = new CompletableFuture<>();

  final CompletableFuture<Void> ended = new CompletableFuture<>();

  /** Set while a stream takes requests: usually from its first response until it is half-closed. */
  boolean isOpen;

  boolean isStopping;

  /** Set when no further stream will be opened. */
  boolean hasLeft;

  MqException failure;

  private final MethodDescriptor<Q, R> method;
  private final Retry retry;
  private final List<Thread> handlerThreads = new CopyOnWriteArrayList<>();
  private Stream stream;
  private Future<?> ticker;
  private Long giveUpAt;
  private boolean hasEnded;

  /** Whether the JVM waits for a thread before it exits. */
  enum Lifetime {
    KEEPS_PROGRAM_ALIVE,
    DAEMON
  }

  Session(Brokers brokers, MethodDescriptor<Q, R> method) {
    this.brokers = brokers;
    this.method = method;
    retry = new Retry(brokers, Long.MAX_VALUE);
  }

  /** Returns the first request of a new stream, or null if none should be opened yet. */
  abstract Q firstRequest(Metadata headers);

  abstract void received(R response);

  /** Forgets the state of a stream. Returns whether another stream may overcome the error. */
  abstract boolean disconnected(MqException error);

  /** Sends what the state calls for. */
  abstract void sendDue();

  /** Returns whether a handler is running, or has an outcome that waits for its sends. */
  abstract boolean isBusy();

  abstract boolean hasUnconfirmed();

  /** Returns the error for work that is still unconfirmed at the end, or null. */
  abstract MqException unconfirmed();

  /** Is called when a stream's first request has been sent. */
  void began() {}

  void tick() {}

  synchronized void start() {
    ticker =
        brokers.timer.scheduleWithFixedDelay(
            () -> change(this::tick), TICK_MS, TICK_MS, TimeUnit.MILLISECONDS);
    advance();
  }

  /** Starts a thread that lasts until the session has ended. */
  void startHandlerThread(String name, Lifetime lifetime, Runnable loop) {
    var thread =
        new HandlerThread(
            () -> {
              loop.run();
              ended.exceptionally(ignored -> null).join();
            },
            name);
    thread.setDaemon(lifetime == Lifetime.DAEMON);
    handlerThreads.add(thread);
    thread.start();
  }

  boolean isCalledByHandler() {
    return handlerThreads.contains(Thread.currentThread());
  }

  /**
   * Waits for the end, and returns false if a handler has called System.exit. That waits for the
   * shutdown hooks, of which the caller may be one.
   */
  boolean awaitEnd() {
    CompletableFuture<Boolean> hasEnded = ended.handle((result, error) -> true);
    while (!Subscription.await(
        hasEnded.copy().completeOnTimeout(false, EXIT_CHECK_INTERVAL_MS, TimeUnit.MILLISECONDS))) {
      var frames = handlerThreads.stream().map(Thread::getStackTrace).flatMap(Arrays::stream);
      if (frames.anyMatch(
          it ->
              it.getClassName().equals(Runtime.class.getName())
                  && it.getMethodName().equals("exit"))) {
        return false;
      }
    }
    return true;
  }

  /** Stops gracefully. The error, which may be null, becomes the session's result. */
  synchronized void stop(MqException error) {
    beginStopping(error);
    advance();
  }

  void beginStopping(MqException error) {
    isStopping = true;
    if (failure == null) {
      failure = error;
    }
    notifyAll();
  }

  synchronized void change(Runnable change) {
    change.run();
    advance();
  }

  /**
   * The caller holds the monitor. An interrupt that a handler has left behind does not end the
   * wait.
   */
  void awaitState(BooleanSupplier condition) {
    while (!condition.getAsBoolean()) {
      try {
        wait();
      } catch (InterruptedException ignored) {
        // The thread belongs to the session, which is ended by stop().
      }
    }
  }

  void send(Q request) {
    stream.call.sendMessage(request);
  }

  /**
   * Counts one more tick without a byte from the broker, and returns their number. Unlike a clock,
   * ticks do not blame the broker for a pause of this process. Without a call, this returns 0.
   */
  int countSilentTick() {
    return stream == null || stream.call == null || hasLeft
        ? 0
        : stream.silentTicksCount.incrementAndGet();
  }

  /** Gives up the stream as if it had ended with this error. */
  void failStream(MqException error) {
    stream.failed(error);
  }

  /** Gives up a silent stream and its connection, and turns to the next broker. */
  void dropSilentStream() {
    stream.connection.retire();
    stream.failed(
        new MqException(
            "UNAVAILABLE",
            stream.broker.address + ": the broker does not answer",
            MqException.Kind.SILENCE));
  }

  /**
   * Makes the broker end the stream after it has carried out all requests. Cancelling could discard
   * the last ones.
   */
  void leave() {
    isOpen = false;
    hasLeft = true;
    stream.call.halfClose();
  }

  /** Gives up the stream, if there is one. Another is opened next. */
  void abandonStream() {
    final Stream abandoned = stream;
    stream = null;
    isOpen = false;
    retry.pauseAtLeast(Retry.PAUSE_MIN_MS);
    if (abandoned != null && abandoned.call != null) {
      abandoned.call.cancel("the stream is no longer needed", null);
      abandoned.connection.release();
    }
  }

  void advance() {
    if (hasEnded) {
      return;
    }
    if (isOpen) {
      sendDue();
    }

    if (isStopping && !isBusy()) {
      giveUpAt = giveUpAt == null ? Brokers.now() + CLOSE_TIMEOUT_MS : giveUpAt;
      if ((stream == null && (hasLeft || !hasUnconfirmed())) || Brokers.now() > giveUpAt) {
        end();
        return;
      }
    }
    if (stream == null && !hasLeft) {
      connect();
    }
  }

  private void connect() {
    var headers = new Metadata();
    Q first = firstRequest(headers);
    if (first != null) {
      var next = new Stream();
      stream = next;
      brokers.threads.execute(() -> next.open(first, headers));
    }
  }

  private void end() {
    hasEnded = true;
    ticker.cancel(false);
    abandonStream();
    MqException result = failure != null ? failure : unconfirmed();
    brokers.threads.execute(
        () -> {
          if (result == null) {
            opened.complete(null);
            ended.complete(null);
          } else {
            if (!opened.completeExceptionally(result)) {
              Brokers.LOG.error("{} has ended", this, result);
            }
            ended.completeExceptionally(result);
          }
        });
  }

  private final class Stream extends ClientCall.Listener<R> {
    private ClientCall<Q, R> call;
    private Broker broker;
    private Broker.Connection connection;
    private final AtomicInteger silentTicksCount = new AtomicInteger();
    private volatile boolean hasResponded;

    /** A large response on a slow link is no silence, so each part of it counts. */
    private final ClientStreamTracer progress =
        new ClientStreamTracer() {
          @Override
          public void inboundWireSize(long sizeBytes) {
            silentTicksCount.set(0);
          }
        };

    void open(Q first, Metadata headers) {
      try {
        retry.sleep();
        broker = retry.choose();
        headers.merge(brokers.headers());
        begin(first, headers);
      } catch (MqException error) {
        failed(error);
      }
    }

    private void begin(Q first, Metadata headers) {
      synchronized (Session.this) {
        if (stream != this) {
          return;
        }
        connection = broker.reserve();
        // Another executor keeps gRPC from calling the listener in the middle of one of the
        // session's own calls.
        var options = Brokers.tracedBy(progress).withExecutor(brokers.threads);
        call = Brokers.newCall(connection.channel, method, options);
        call.start(this, headers);
        call.request(1);
        call.sendMessage(first);
        brokers.timer.schedule(this::checkConnection, CONNECT_TIMEOUT_MS, TimeUnit.MILLISECONDS);
        began();
      }
    }

    @Override
    public void onMessage(R response) {
      hasResponded = true;
      silentTicksCount.set(0);
      change(
          () -> {
            if (stream == this) {
              call.request(1);
              retry.succeeded();
              if (!hasLeft) {
                received(response);
              }
            }
          });
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      Status failed =
          status.isOk() ? Status.UNAVAILABLE.withDescription("the stream has ended") : status;
      failed(MqException.of(broker.address, failed, trailers, false));
    }

    /**
     * The kernel accepts connections for a broker that hangs, and pings begin only after the
     * handshake.
     */
    private void checkConnection() {
      synchronized (Session.this) {
        if (stream == this
            && !hasResponded
            && connection.channel.getState(false) == ConnectivityState.CONNECTING) {
          dropSilentStream();
        }
      }
    }

    private void failed(MqException cause) {
      change(
          () -> {
            if (stream != this) {
              return;
            }
            MqException error = hasLeft ? cause : retry.failed(cause);
            abandonStream();
            if (!hasLeft && disconnected(error)) {
              Brokers.LOG.warn("{} is reconnecting: {}", Session.this, error.getMessage());
            } else if (!hasLeft) {
              hasLeft = true;
              beginStopping(error);
            }
          });
    }
  }
}
