package mq.client;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * Lets flush and close wait for a client's sends, and keeps the failures of those that were made
 * outside handlers. A flush reports only its own thread's failures, and close reports the rest.
 */
final class Ledger {
  /**
   * The unsettled sends, oldest first. Only the last generation takes new ones, and the first is
   * never empty.
   */
  private final Deque<Generation> generations = new ArrayDeque<>();

  private final Failures failures = new Failures(null);
  private final Map<Thread, Failures> failuresByThread = new WeakHashMap<>();

  /** Counts the sends between two flushes. */
  static final class Generation {
    private int unsettledCount;

    /**
     * Set when a flush ends the generation, and completed when it and all before it are settled.
     */
    private CompletableFuture<Void> settled;
  }

  synchronized Generation add() {
    if (generations.isEmpty() || generations.getLast().settled != null) {
      generations.add(new Generation());
    }
    generations.getLast().unsettledCount++;
    return generations.getLast();
  }

  void settle(Generation generation) {
    List<Generation> finished = new ArrayList<>(0);
    synchronized (this) {
      generation.unsettledCount--;
      while (!generations.isEmpty() && generations.getFirst().unsettledCount == 0) {
        finished.add(generations.removeFirst());
      }
    }

    for (Generation each : finished) {
      if (each.settled != null) {
        each.settled.complete(null);
      }
    }
  }

  synchronized Failures failuresOf(Thread sender) {
    return failuresByThread.computeIfAbsent(sender, ignored -> new Failures(failures));
  }

  void flush() {
    Subscription.await(settled());
    failuresOf(Thread.currentThread()).report();
  }

  void close() {
    Subscription.await(settled());
    failures.report();
  }

  /** Returns whether all earlier sends are settled within this time. It reports no failures. */
  boolean awaitSettled(long timeoutMs) {
    return settled()
        .thenApply(ignored -> true)
        .completeOnTimeout(false, timeoutMs, TimeUnit.MILLISECONDS)
        .join();
  }

  private synchronized CompletableFuture<Void> settled() {
    if (generations.isEmpty()) {
      return CompletableFuture.completedFuture(null);
    }
    Generation newest = generations.getLast();
    if (newest.settled == null) {
      newest.settled = new CompletableFuture<>();
    }
    return newest.settled;
  }
}
