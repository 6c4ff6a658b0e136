package mq.client;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.TimeUnit;

/**
 * Lets flush and close wait for a client's sends, and keeps the failures of those that were made
 * outside handlers.
 *
 * <p>A flush reports its own thread's failures. A thread that has sent nothing since its last flush
 * flushes for helpers, so it also gets the failures that nobody has been told of. Their senders'
 * own flush still reports those, but close does not.
 */
final class Ledger {
  /**
   * The unsettled sends, oldest first. Only the last generation takes new ones, and the first is
   * never empty.
   */
  private final Deque<Generation> generations = new ArrayDeque<>();

  private final Failures untold = new Failures(null);

  /** Every flush reports these, because a parallel stream also sends on the thread that runs it. */
  private final Failures untoldInForkJoinPools = new Failures(null);

  private final Map<Thread, Failures> failuresByThread = new WeakHashMap<>();
  private final Set<Thread> unflushedSenders = Collections.newSetFromMap(new WeakHashMap<>());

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

  synchronized void noteSender(Thread sender) {
    unflushedSenders.add(sender);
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
    Failures total = sender instanceof ForkJoinWorkerThread ? untoldInForkJoinPools : untold;
    return failuresByThread.computeIfAbsent(sender, ignored -> new Failures(total));
  }

  void flush() {
    Subscription.await(settled());
    Failures own = failuresOf(Thread.currentThread());
    if (forgetSender(Thread.currentThread())) {
      Failures.report(own, untoldInForkJoinPools);
    } else {
      Failures.report(own, untoldInForkJoinPools, untold);
    }
  }

  void close() {
    Subscription.await(settled());
    Failures.report(untold, untoldInForkJoinPools);
  }

  /** Returns whether all earlier sends are settled within this time. It reports no failures. */
  boolean awaitSettled(long timeoutMs) {
    return settled()
        .thenApply(ignored -> true)
        .completeOnTimeout(false, timeoutMs, TimeUnit.MILLISECONDS)
        .join();
  }

  /** Returns whether the thread has sent anything since its last flush. */
  private synchronized boolean forgetSender(Thread sender) {
    return unflushedSenders.remove(sender);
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
