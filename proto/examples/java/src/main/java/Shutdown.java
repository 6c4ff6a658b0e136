import io.grpc.StatusException;
import io.grpc.stub.BlockingClientCall;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Lets the main thread finish its work after SIGTERM or SIGINT. */
final class Shutdown {
  private static final long GRACE_PERIOD_MS = 30_000;
  private static volatile boolean requested;

  /** Makes the JVM wait for the calling thread before it exits. */
  static void install() {
    var main = Thread.currentThread();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> requestAndAwait(main)));
  }

  static boolean isRequested() {
    return requested;
  }

  /** Returns the next response, or null after a signal or at the end of the stream. */
  static <T> T read(BlockingClientCall<?, T> stream) throws InterruptedException, StatusException {
    while (!requested) {
      try {
        return stream.read(200, TimeUnit.MILLISECONDS);
      } catch (TimeoutException expected) {
        // Polling spares the handler an interrupt in the middle of a record.
      }
    }
    return null;
  }

  private static void requestAndAwait(Thread main) {
    requested = true;
    try {
      main.join(GRACE_PERIOD_MS);
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
