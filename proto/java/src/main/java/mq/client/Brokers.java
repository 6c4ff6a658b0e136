package mq.client;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The connections of a client, and its threads. */
final class Brokers {
  static final Logger LOG = LoggerFactory.getLogger(MqClient.class);

  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
  private static final long IDLE_THREAD_SECONDS = 10;

  final List<Broker> all;
  final int timeoutMs;

  /** The index of the broker at which a request begins. */
  final AtomicInteger preferred = new AtomicInteger();

  /** Runs whatever may block. It is never shut down, because its idle threads end by themselves. */
  final ExecutorService threads = Executors.newCachedThreadPool(daemons("mq-client"));

  /** Runs only short tasks. */
  final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(1, daemons("mq-timer"));

  private final Callable<String> authorization;
  private volatile boolean isClosed;

  Brokers(Settings settings) {
    timeoutMs = settings.timeoutMs;
    authorization = settings.authorization();
    ChannelCredentials security = settings.security();
    all = settings.addresses().stream().map(address -> new Broker(address, security)).toList();
    timer.setRemoveOnCancelPolicy(true);
    endIdleThreads(timer);
  }

  /** A pool's thread serves all callers, so it inherits no thread-local values from the first. */
  static ThreadFactory daemons(String name) {
    return task -> {
      var thread = new Thread(null, task, name, 0, false);
      thread.setDaemon(true);
      return thread;
    };
  }

  static void endIdleThreads(ThreadPoolExecutor pool) {
    pool.setKeepAliveTime(IDLE_THREAD_SECONDS, TimeUnit.SECONDS);
    pool.allowCoreThreadTimeOut(true);
  }

  /** Creates a call that the deadline or cancellation of the thread's gRPC context cannot end. */
  static <Q, R> ClientCall<Q, R> newCall(
      Channel channel, MethodDescriptor<Q, R> method, CallOptions options) {
    Context previous = Context.ROOT.attach();
    try {
      return channel.newCall(method, options);
    } finally {
      Context.ROOT.detach(previous);
    }
  }

  /** Returns options that attach a tracer to each attempt of a call. */
  static CallOptions tracedBy(ClientStreamTracer tracer) {
    return CallOptions.DEFAULT.withStreamTracerFactory(
        new ClientStreamTracer.Factory() {
          @Override
          public ClientStreamTracer newClientStreamTracer(
              ClientStreamTracer.StreamInfo info, Metadata headers) {
            return tracer;
          }
        });
  }

  /** Returns monotonic milliseconds. */
  static long now() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
  }

  /** Repeats a request until it succeeds, fails for good, or the client's timeout has passed. */
  <Q, R> R call(MethodDescriptor<Q, R> method, Q request) {
    return repeat(method, request, MqException::isTransient);
  }

  /** Repeats a request only while no attempt can have been carried out. */
  <Q, R> R callAtMostOnce(MethodDescriptor<Q, R> method, Q request) {
    return repeat(method, request, error -> error.isTransient() && !error.isOutcomeUnknown());
  }

  private <Q, R> R repeat(
      MethodDescriptor<Q, R> method, Q request, Predicate<MqException> mayRepeat) {
    long deadline = now() + timeoutMs;
    var retry = new Retry(this, timeoutMs);
    boolean isInDoubt = false;
    while (true) {
      try {
        retry.sleep();
        return retry.attempt(method, request, deadline - now());
      } catch (MqException error) {
        isInDoubt |= error.isOutcomeUnknown();
        if (!mayRepeat.test(error) || now() + retry.pauseMs() >= deadline) {
          throw error.withOutcome(isInDoubt);
        }
      }
    }
  }

  /** Returns the headers of a request, with the client's credentials. */
  Metadata headers() {
    if (isClosed) {
      throw MqException.closed();
    }

    var headers = new Metadata();
    try {
      if (authorization != null) {
        headers.put(AUTHORIZATION, Context.ROOT.call(authorization));
      }
    } catch (InterruptedException error) {
      throw MqException.interrupted();
    } catch (Exception error) {
      throw new MqException(
          "TOKEN_FAILED",
          "the token function failed: " + error,
          MqException.Kind.TRANSIENT,
          false,
          0,
          error);
    }
    return headers;
  }

  boolean isClosed() {
    return isClosed;
  }

  void close() {
    isClosed = true;
    all.forEach(Broker::close);
  }
}
