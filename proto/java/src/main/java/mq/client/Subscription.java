package mq.client;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/**
 * A running consumer or worker. It reconnects for as long as errors are transient, and keeps the
 * program alive until it is closed.
 */
public final class Subscription implements AutoCloseable {
  private final Session<?, ?> session;

  Subscription(Session<?, ?> session) {
    this.session = session;
  }

  /**
   * Blocks until the subscription has ended.
   *
   * @throws MqException if it has ended with an error, or the thread is interrupted
   */
  public void await() {
    await(session.ended);
  }

  static <T> T await(CompletableFuture<T> future) {
    try {
      return future.get();
    } catch (ExecutionException error) {
      throw ((MqException) error.getCause()).copy();
    } catch (InterruptedException error) {
      throw MqException.interrupted();
    }
  }

  /** Returns a future that completes when the subscription has ended. */
  public CompletableFuture<Void> ended() {
    return session.ended.copy();
  }

  /**
   * Stops gracefully: lets the running handlers finish, up to a worker's stop timeout, and waits
   * until their commits or acknowledgements are durable. Called by one of the handlers, it returns
   * at once.
   *
   * @throws MqException if the subscription has ended with an error
   */
  @Override
  public void close() {
    session.stop(null);
    if (!session.isCalledByHandler() && session.awaitEnd()) {
      await();
    }
  }
}
