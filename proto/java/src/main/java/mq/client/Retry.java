package mq.client;

import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.ConnectivityState;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import mq.client.Brokers.Broker;

/**
 * Chooses the broker and the pause for each attempt of one request or stream.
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
    try {
      Broker broker = choose();
      R response =
          new Attempt<R>(broker)
              .run(
                  method,
                  request,
                  brokers.headers(),
                  Math.max(Math.min(timeoutMs, remainingMs), PAUSE_MIN_MS));
      succeeded();
      return response;
    } catch (MqException error) {
      throw failed(error);
    }
  }

  synchronized Broker choose() {
    if (!hasFailed) {
      index = brokers.preferred.get();
    }
    // Otherwise gRPC would wait for up to two minutes before it tries the broker or resolves its
    // name again.
    Broker broker = brokers.all.get(index);
    if (broker.channel().getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
      broker.channel().enterIdle();
    }
    return broker;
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

  /** One unary call, which notes whether it ever had a connection. */
  private static final class Attempt<R> extends ClientCall.Listener<R> {
    private final Broker broker;
    private final CompletableFuture<R> result = new CompletableFuture<>();
    private volatile boolean wasSent;
    private R response;

    Attempt(Broker broker) {
      this.broker = broker;
    }

    <Q> R run(MethodDescriptor<Q, R> method, Q request, Metadata headers, long timeoutMs) {
      var tracing =
          new ClientStreamTracer.Factory() {
            @Override
            public ClientStreamTracer newClientStreamTracer(
                ClientStreamTracer.StreamInfo info, Metadata ignored) {
              return new ClientStreamTracer() {
                @Override
                public void streamCreated(Attributes attributes, Metadata ignored) {
                  wasSent = true;
                }
              };
            }
          };
      var options =
          CallOptions.DEFAULT
              .withDeadlineAfter(timeoutMs, TimeUnit.MILLISECONDS)
              .withStreamTracerFactory(tracing);
      ClientCall<Q, R> call = broker.channel().newCall(method, options);
      call.start(this, headers);
      call.request(1);
      call.sendMessage(request);
      call.halfClose();

      try {
        return result.get();
      } catch (ExecutionException error) {
        throw (MqException) error.getCause();
      } catch (InterruptedException error) {
        call.cancel("the thread was interrupted", null);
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
        result.completeExceptionally(MqException.of(broker.address(), status, trailers, wasSent));
      }
    }
  }
}
