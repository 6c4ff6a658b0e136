import io.grpc.Channel;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.Status.Code;
import io.grpc.StatusException;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** Keeps one connection to a cluster for one thread, and retries calls that are safe to repeat. */
final class Brokers implements AutoCloseable {
  private static final long PAUSE_MIN_MS = 250;
  // The codes with which gRPC itself reports a broken or silent connection.
  private static final Set<Code> CONNECTION_CODES =
      Set.of(Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED, Code.INTERNAL);

  private final String[] addresses;
  private int current;
  private ManagedChannel channel;

  interface Call {
    void run(Channel channel) throws Exception;
  }

  /** Takes addresses that are separated by commas. */
  Brokers(String addresses) {
    this.addresses = addresses.split(",");
  }

  /** Repeats a call until it succeeds, its error is permanent, or it is time to give up. */
  void retry(Call call, BooleanSupplier givesUp) throws Exception {
    while (true) {
      try {
        call.run(connect());
        return;
      } catch (StatusException error) {
        if (!mayRetry(error) || givesUp.getAsBoolean()) {
          throw error;
        }
        System.err.println(error.getMessage());

        var pauseMs = PAUSE_MIN_MS;
        var retryAfterMs = trailer(error, "mq-retry-after-ms");
        if (CONNECTION_CODES.contains(error.getStatus().getCode())) {
          // This includes a broker that answers, but is shutting down or cannot reach the others.
          close();
          current = (current + 1) % addresses.length;
        } else if (retryAfterMs != null) {
          pauseMs = Math.max(pauseMs, Long.parseLong(retryAfterMs));
        }
        Thread.sleep(pauseMs);
      }
    }
  }

  @Override
  public void close() {
    if (channel != null) {
      channel.shutdownNow();
      channel = null;
    }
  }

  /** Returns the value of a trailer, or null. */
  static String trailer(StatusException error, String name) {
    var key = Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER);
    return error.getTrailers() == null ? null : error.getTrailers().get(key);
  }

  private Channel connect() {
    if (channel == null) {
      var builder = ManagedChannelBuilder.forTarget(addresses[current]).usePlaintext();
      // Pings detect a broker that hangs, in time for a worker to resume its session elsewhere.
      builder.keepAliveTime(10, TimeUnit.SECONDS).keepAliveTimeout(5, TimeUnit.SECONDS);
      channel = builder.maxInboundMessageSize(Integer.MAX_VALUE).build();
    }
    return channel;
  }

  private static boolean mayRetry(StatusException error) {
    var retriable = trailer(error, "mq-retriable");
    if (retriable == null) {
      // The transport reports some failed writes as UNKNOWN.
      var code = error.getStatus().getCode();
      return CONNECTION_CODES.contains(code) || code == Code.UNKNOWN;
    }
    return retriable.equals("true") || "OUTCOME_UNKNOWN".equals(trailer(error, "mq-reason"));
  }
}
