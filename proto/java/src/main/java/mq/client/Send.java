package mq.client;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * One call of send. Its failure goes to the observers of its future: the threads that wait, and the
 * callbacks that receive errors. While there are none, the failure counts against its sender.
 */
final class Send {
  final CompletableFuture<Position> future =
      new SendStage<>(this) {
        /** A record cannot be taken back. */
        @Override
        public boolean cancel(boolean mayInterruptIfRunning) {
          return false;
        }
      };

  private final Ledger ledger;
  private final Ledger.Generation generation;
  private final Outgoing outgoing;
  private final Thread sender = Thread.currentThread();

  /** Null outside handlers. */
  private final HandlerSends owner = HandlerThread.sendsOfCaller();

  /** The stages that derive from the future, or null if there are none. */
  private List<SendStage<?>> stages;

  private int observersCount;
  private MqException error;

  /** Set while the failure counts against the sender. */
  private Failures.Tally tally;

  /** The hook's view of the send is null if the client has no hook. */
  Send(Ledger ledger, Outgoing outgoing) {
    this.ledger = ledger;
    this.outgoing = outgoing;
    generation = ledger.add();
    if (owner != null) {
      owner.add();
    } else {
      ledger.noteSender(sender);
    }
  }

  void stored(Position position) {
    if (outgoing != null) {
      outgoing.finish(position, null);
    }
    future.complete(position);
    settle();
  }

  /** Returns true if the program may never see the failure, which should then be logged. */
  boolean failed(MqException failure) {
    final boolean isUnobserved = noteFailure(failure);
    if (outgoing != null) {
      outgoing.finish(null, failure);
    }
    future.completeExceptionally(failure);
    settle();
    return isUnobserved;
  }

  synchronized void addObserver() {
    observersCount++;
    if (tally != null) {
      tally.withdraw();
      tally = null;
    }
  }

  /** Notes that a thread has stopped waiting without a result. */
  synchronized void removeObserver() {
    assert observersCount > 0;
    observersCount--;
    countIfUnobserved();
  }

  synchronized <T> CompletableFuture<T> newStage() {
    if (stages == null) {
      stages = new ArrayList<>(2);
    }
    var stage = new SendStage<T>(this);
    stages.add(stage);
    return stage;
  }

  private synchronized boolean noteFailure(MqException failure) {
    final boolean isUnobserved = observersCount == 0;
    // The use of a combined future cannot be seen, but a handler that has ended is not waiting.
    if (isCombined() && (owner == null || !owner.hasHandlerEnded)) {
      observersCount++;
    }
    error = failure;
    countIfUnobserved();
    return isUnobserved;
  }

  /** True if the future was passed to a method such as allOf, which shows only as a dependent. */
  private boolean isCombined() {
    int dependentsCount = future.getNumberOfDependents();
    if (stages == null) {
      return dependentsCount > 0;
    }
    dependentsCount += stages.stream().mapToInt(SendStage::getNumberOfDependents).sum();
    return dependentsCount > stages.size();
  }

  private void countIfUnobserved() {
    if (error != null && observersCount == 0) {
      Failures failures = owner != null ? owner.failures : ledger.failuresOf(sender);
      tally = failures.add(error);
    }
  }

  private void settle() {
    if (owner != null) {
      owner.settle();
    }
    ledger.settle(generation);
  }
}
