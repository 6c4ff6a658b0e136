package mq.client;

import io.grpc.Channel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * Chooses the broker and the pause for each attempt of one request, stream, lane or keyed call.
 *
 * <p>It moves on after every transient error, since the broker may be cut off from its peers. The
 * client's other requests follow only if the broker was silent or another one has succeeded. One
 * unavailable partition therefore does not keep sending them to a dead broker.
 */
final class Retry {
  static final long PAUSE_MIN_MS = 20;

  /** A worker's session outlives its stream by 10 s, in which every broker should be tried. */
  static final long PAUSE_MAX_MS = 500;

  /** The longest pause that a broker may ask for. */
  private static final long RETRY_AFTER_MAX_MS = 5_000;

  /** Finds a broker that hangs. It doubles each time that it passes, for slow networks. */
  private static final long FIRST_ATTEMPT_TIMEOUT_MS = 10_000;

  final Brokers brokers;
  private int index;
  private boolean hasFailed;
  private long pauseMs;
  private long timeoutMs;

  Retry(Brokers brokers, long timeoutMaxMs) {
    this.brokers = brokers;
    timeoutMs = Math.min(Math.min(FIRST_ATTEMPT_TIMEOUT_MS, brokers.timeoutMs / 2), timeoutMaxMs);
  }

  <Q, R> R attempt(MethodDescriptor<Q, R> method, Q request) {
    return attempt(method, request, Long.MAX_VALUE);
  }

  <Q, R> R attempt(MethodDescriptor<Q, R> method, Q request, long remainingMs) {
    long limitMs = limitMs(remainingMs);
    return attempt(
        broker ->
            new Unary<R>(broker).run(broker.calls(), method, request, brokers.headers(), limitMs));
  }

  /** Attempts a request whose items can fail. If the receiver throws, the attempt has failed. */
  <Q, R> void attempt(MethodDescriptor<Q, R> method, Q request, Consumer<R> receiver) {
    long limitMs = limitMs(Long.MAX_VALUE);
    attempt(
        broker -> {
          var call = new Unary<R>(broker);
          receiver.accept(call.run(broker.calls(), method, request, brokers.headers(), limitMs));
          return null;
        });
  }

  private <R> R attempt(Function<Broker, R> call) {
    try {
      R response = call.apply(choose());
      succeeded();
      return response;
    } catch (MqException error) {
      throw failed(error);
    }
  }

  /** Attempts a request that the broker may hold, and that must therefore not block sends. */
  <Q, R> R longPoll(MethodDescriptor<Q, R> method, Q request) {
    long limitMs = limitMs(Long.MAX_VALUE);
    return attempt(
        broker -> {
          Broker.Connection connection = broker.reserve();
          try {
            return new Unary<R>(broker)
                .run(connection.channel, method, request, brokers.headers(), limitMs);
          } finally {
            connection.release();
          }
        });
  }

  /** Returns how long the next attempt may take. */
  synchronized long limitMs(long remainingMs) {
    return Math.max(Math.min(timeoutMs, remainingMs), PAUSE_MIN_MS);
  }

  synchronized Broker choose() {
    if (!hasFailed) {
      index = brokers.preferred.get();
    }
    return brokers.all.get(index);
  }

  synchronized void succeeded() {
    if (hasFailed) {
      brokers.preferred.set(index);
    }
    hasFailed = false;
    pauseMs = 0;
  }

  /** Prepares the next attempt, and returns the error to act on. */
  synchronized MqException failed(MqException error) {
    if (brokers.isClosed()) {
      return MqException.closed().withOutcome(error.isOutcomeUnknown());
    }
    if (!error.isTransient()) {
      return error;
    }

    int next = (index + 1) % brokers.all.size();
    if (error.isSilence()) {
      brokers.preferred.compareAndSet(index, next);
    }
    index = next;
    hasFailed = true;

    pauseMs = Math.min(Math.max(2 * pauseMs, PAUSE_MIN_MS), PAUSE_MAX_MS);
    // A broker that stops asks for a long pause, which another broker does not need.
    if (!error.is("NO_LEADER")) {
      pauseAtLeast(Math.min(error.retryAfterMs(), RETRY_AFTER_MAX_MS));
    }
    if (error.is("DEADLINE_EXCEEDED")) {
      timeoutMs = Math.min(2 * timeoutMs, brokers.timeoutMs);
    }
    return error;
  }

  synchronized void pauseAtLeast(long leastMs) {
    pauseMs = Math.max(pauseMs, leastMs);
  }

  /** Returns the pause before the next attempt, with jitter. */
  synchronized long pauseMs() {
    return pauseMs + ThreadLocalRandom.current().nextLong(pauseMs / 4 + 1);
  }

  void sleep() {
    try {
      TimeUnit.MILLISECONDS.sleep(pauseMs());
    } catch (InterruptedException error) {
      throw MqException.interrupted();
    }
  }

  /** An attempt for whose only response the calling thread waits. */
  private static final class Unary<R> extends Attempt<R> {
    private final CompletableFuture<R> result = new CompletableFuture<>();
    private R response;

    Unary(Broker broker) {
      super(broker);
    }

    <Q> R run(
        Channel channel,
        MethodDescriptor<Q, R> method,
        Q request,
        Metadata headers,
        long timeoutMs) {
      start(channel, method, request, headers, timeoutMs);
      try {
        return result.get();
      } catch (ExecutionException error) {
        throw (MqException) error.getCause();
      } catch (InterruptedException error) {
        cancel("the thread was interrupted");
        throw MqException.interrupted().withOutcome(true);
      }
    }

    @Override
    public void onMessage(R message) {
      response = message;
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      if (response != null) {
        result.complete(response);
      } else {
        result.completeExceptionally(errorOf(status, trailers));
      }
    }
  }
}
