package mq.client;

import com.google.protobuf.ByteString;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import mq.v1.Delivery;

/** A message that is locked for one worker. */
public final class Job {
  private static final String ID_HEADER = "mq-job-id";

  /** One more than a broker keeps, so that it can tell that a result was too large. */
  private static final int RESULT_BYTES_MAX = (64 << 10) + 1;

  private final Worker worker;
  private final Message message;
  private final Delivery delivery;

  /** Null if there is none. */
  volatile ByteString result;

  // The worker's monitor guards the changes of the other fields. Times are those of Brokers.now.

  volatile Instant expiresAt;
  volatile Signal signal;

  /** A waiting job is returned after this time, because its lock might expire in the handler. */
  long beginBy;

  long timeOutAt;

  /** Set while the handler runs, and the only way to interrupt it. */
  Thread thread;

  /** Null until the handler reports any. */
  Progress progress;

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

  /** Returns the ID with which the job was enqueued, or null if it has none. */
  public String id() {
    return message.header(ID_HEADER);
  }

  /**
   * Copies the value that {@link MqClient#call} and {@link JobHandle#result} return if the handler
   * then accepts the job. Null stands for none. Only a job with an ID keeps a result. Beyond 64
   * KiB, the job still succeeds, but its callers get a {@link JobFailedException}.
   */
  public void setResult(byte[] value) {
    if (value == null || id() == null) {
      result = null;
    } else {
      result = ByteString.copyFrom(value, 0, Math.min(value.length, RESULT_BYTES_MAX));
    }
  }

  /** Sets the result as UTF-8. */
  public void setResult(String value) {
    setResult(value == null ? null : value.getBytes(StandardCharsets.UTF_8));
  }

  /**
   * Sets the text that {@link JobStatus} shows while the job runs, cut to 1,024 bytes. This returns
   * at once. A text may be skipped in favour of a later one, and is lost in a failover.
   */
  public void progress(String text) {
    if (worker != null) {
      worker.reportProgress(this, Objects.requireNonNullElse(text, ""));
    }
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
