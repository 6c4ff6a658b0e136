package mq.client;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Keeps commits and acknowledgements behind the records that were sent before them.
 *
 * <p>A handler may send its results without waiting. If its input were committed first, a crash
 * would lose both. The commit therefore waits at a barrier, and is not made if one of the handler's
 * sends has failed unobserved.
 */
final class Ledger {
  private static final CompletableFuture<MqException> PASSED =
      CompletableFuture.completedFuture(null);

  private long sendsCount;

  /**
   * The unsettled sends, oldest first. Only the last generation takes new ones, and the first is
   * never empty.
   */
  private final Deque<Generation> generations = new ArrayDeque<>();

  /**
   * Ends a list that only marks refer to, so the garbage collector frees what no handler can be
   * asked about.
   */
  private volatile Failure lastFailure = new Failure(null, null);

  /** The failure that the next flush reports. */
  private Failure unflushed;

  /** Counts the sends between two barriers. */
  private static final class Generation {
    int unsettledCount;

    /**
     * Set when a barrier ends the generation, and completed when it and all before it are settled.
     */
    CompletableFuture<Void> settled;
  }

  private static final class Failure {
    final Send send;
    final MqException error;
    volatile Failure next;

    Failure(Send send, MqException error) {
      this.send = send;
      this.error = error;
    }
  }

  /** The state of the ledger before a handler runs. */
  record Mark(long sendsCount, Failure lastFailure) {}

  /**
   * A future that notices when the program asks for its result, and is therefore responsible for a
   * failure.
   */
  static final class Send extends CompletableFuture<Position> {
    private final long number;
    private final Generation generation;
    private volatile boolean isObserved;

    private Send(long number, Generation generation) {
      this.number = number;
      this.generation = generation;
    }

    /** Every dependent stage is created by this method. */
    @Override
    public <U> CompletableFuture<U> newIncompleteFuture() {
      isObserved = true;
      return new CompletableFuture<>();
    }

    @Override
    public Position get() throws InterruptedException, ExecutionException {
      isObserved = true;
      return super.get();
    }

    @Override
    public Position get(long timeout, TimeUnit unit)
        throws InterruptedException, ExecutionException, TimeoutException {
      isObserved = true;
      return super.get(timeout, unit);
    }

    @Override
    public Position join() {
      isObserved = true;
      return super.join();
    }

    /** A record cannot be taken back. */
    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
      return false;
    }
  }

  synchronized Send add() {
    if (generations.isEmpty() || generations.getLast().settled != null) {
      generations.add(new Generation());
    }
    generations.getLast().unsettledCount++;
    return new Send(++sendsCount, generations.getLast());
  }

  void stored(Send send, Position position) {
    send.complete(position);
    settle(send);
  }

  /** Returns whether the program has yet to ask for the result. */
  boolean failed(Send send, MqException error) {
    // allOf and anyOf show only as dependents.
    if (send.getNumberOfDependents() > 0) {
      send.isObserved = true;
    }
    send.completeExceptionally(error);

    synchronized (this) {
      if (!send.isObserved) {
        lastFailure.next = new Failure(send, error);
        lastFailure = lastFailure.next;
        if (unflushed == null || unflushed.send.isObserved) {
          unflushed = new Failure(send, error);
        }
      }
    }
    settle(send);
    return !send.isObserved;
  }

  synchronized Mark mark() {
    return new Mark(sendsCount, lastFailure);
  }

  /**
   * Completes when all earlier sends are settled, with the first unobserved failure among those
   * since a mark, or null.
   */
  synchronized CompletableFuture<MqException> afterSends(Mark from) {
    long lastNumber = sendsCount;
    if (generations.isEmpty() && from.lastFailure == lastFailure) {
      return PASSED;
    }
    return barrier()
        .thenApply(
            ignored -> {
              for (Failure failure = from.lastFailure.next;
                  failure != null;
                  failure = failure.next) {
                if (from.sendsCount < failure.send.number
                    && failure.send.number <= lastNumber
                    && !failure.send.isObserved) {
                  return failure.error;
                }
              }
              return null;
            });
  }

  void flush() {
    Subscription.await(barrier());
    synchronized (this) {
      Failure failure = unflushed;
      unflushed = null;
      if (failure != null && !failure.send.isObserved) {
        throw failure.error.withOutcome(failure.error.isOutcomeUnknown());
      }
    }
  }

  /** Returns whether all earlier sends are settled within this time. It reports no failures. */
  boolean awaitSettled(long timeoutMs) {
    return barrier()
        .thenApply(ignored -> true)
        .completeOnTimeout(false, timeoutMs, TimeUnit.MILLISECONDS)
        .join();
  }

  private synchronized CompletableFuture<Void> barrier() {
    if (generations.isEmpty()) {
      return CompletableFuture.completedFuture(null);
    }
    Generation newest = generations.getLast();
    if (newest.settled == null) {
      newest.settled = new CompletableFuture<>();
    }
    return newest.settled;
  }

  private void settle(Send send) {
    List<Generation> settled = new ArrayList<>(0);
    synchronized (this) {
      send.generation.unsettledCount--;
      while (!generations.isEmpty() && generations.getFirst().unsettledCount == 0) {
        settled.add(generations.removeFirst());
      }
    }

    // The waiters take their sessions' monitors, which are taken before this one.
    for (Generation generation : settled) {
      if (generation.settled != null) {
        generation.settled.complete(null);
      }
    }
  }
}
