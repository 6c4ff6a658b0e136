package mq.client;

import java.util.concurrent.CompletableFuture;

/**
 * The sends of one run of a handler, on any client.
 *
 * <p>A handler may send its results without waiting. If its input were committed first, a crash
 * would lose both. The commit or acknowledgement therefore waits for these sends and no others, and
 * is not made if one has failed without the handler being told.
 */
final class HandlerSends {
  final Failures failures = new Failures(null);
  volatile boolean hasHandlerEnded;

  private int unsettledCount;
  private CompletableFuture<Void> settled = CompletableFuture.completedFuture(null);

  synchronized void add() {
    if (unsettledCount == 0) {
      settled = new CompletableFuture<>();
    }
    unsettledCount++;
  }

  void settle() {
    CompletableFuture<Void> finished;
    synchronized (this) {
      assert unsettledCount > 0;
      unsettledCount--;
      finished = unsettledCount == 0 ? settled : null;
    }

    if (finished != null) {
      finished.complete(null);
    }
  }

  void flush() {
    Subscription.await(settled());
    Failures.report(failures);
  }

  /** Completes when all sends are settled, with the first unhandled failure or null. */
  CompletableFuture<MqException> outcome() {
    return settled().thenApply(ignored -> failures.take());
  }

  private synchronized CompletableFuture<Void> settled() {
    return settled;
  }
}
