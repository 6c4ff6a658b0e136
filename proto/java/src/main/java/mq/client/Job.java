package mq.client;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.time.Instant;
import mq.v1.Delivery;

/** A message that is locked for one worker. */
public final class Job {
  private final Worker worker;
  private final Message message;
  private final Delivery delivery;

  // The worker's monitor guards the changes of the other fields. Times are those of Brokers.now.

  volatile Instant expiresAt;
  volatile Signal signal;

  /** A waiting job is returned after this time, because its lock might expire in the handler. */
  long beginBy;

  long timeOutAt;

  /** Set while the handler runs, and the only way to interrupt it. */
  Thread thread;

  boolean isOverdue;
  boolean wasExtended;

  /** Says why a handler should stop. */
  public enum Signal {
    /** The lock has ended, and another worker may have the job. */
    LOST,
    /** The hold time has passed. */
    TIMED_OUT,
    /** The job was cancelled, and is not delivered again. */
    CANCELLED,
    /** The worker's stop timeout has passed, and the job was returned to its queue. */
    STOPPING
  }

  /** Creates a job without a worker, for the tests of a handler. */
  public Job(Message message, int attempt, Instant expiresAt) {
    this(null, message, Delivery.newBuilder().setAttempt(attempt).build(), expiresAt);
  }

  Job(Worker worker, Message message, Delivery delivery, Instant expiresAt) {
    this.worker = worker;
    this.message = message;
    this.delivery = delivery;
    this.expiresAt = expiresAt;
  }

  /** Returns the job's message. */
  public Message message() {
    return message;
  }

  /** Returns 1, plus the number of attempts that have failed. */
  public int attempt() {
    return delivery.getAttempt();
  }

  /** Returns when the hold time ends, and another worker may get the job. */
  public Instant expiresAt() {
    return expiresAt;
  }

  /** Returns the fencing token of this delivery. */
  public FencingToken fencingToken() {
    return new FencingToken(delivery.getFenceEpoch(), delivery.getFenceNumber());
  }

  /**
   * Returns why the handler should stop, or null. The handler's thread is interrupted once, after
   * the signal has been set. A handler that gives up must throw, because returning accepts the job.
   */
  public Signal signal() {
    return signal;
  }

  /**
   * Makes the hold time end this long from now, and blocks until the broker has confirmed that.
   *
   * @throws MqException with the reason LOCK_LOST if the worker no longer holds the job
   */
  public void extend(Duration hold) {
    int holdMs =
        Arguments.milliseconds("the hold time", hold, Arguments.SHORTEST, Arguments.LONGEST);
    if (worker == null) {
      expiresAt = Instant.now().plus(hold);
    } else {
      Subscription.await(worker.extend(this, holdMs));
    }
  }

  ByteString token() {
    return delivery.getLockToken();
  }

  boolean isRedelivered() {
    return delivery.getRedelivered();
  }

  @Override
  public String toString() {
    return "attempt " + attempt() + " of " + message;
  }
}
