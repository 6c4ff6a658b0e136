package mq.client;

import java.time.Duration;

/** Thrown by a worker's handler, so that its job is delivered again after a delay. */
public final class RetryAfterException extends RuntimeException {
  private static final long serialVersionUID = 1;

  final int delayMs;

  /** The attempt counts as failed. */
  public RetryAfterException(Duration delay) {
    super("the job is retried after " + delay);
    delayMs = Arguments.milliseconds("the delay", delay);
  }
}
