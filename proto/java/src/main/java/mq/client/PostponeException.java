package mq.client;

import java.time.Duration;

/** Thrown by a worker's handler, so that its job is delivered later without using an attempt. */
public final class PostponeException extends RuntimeException {
  private static final long serialVersionUID = 1;

  final long delayMs;

  /** The delay may have any length. */
  public PostponeException(Duration delay) {
    super("the job is postponed by " + delay);
    delayMs = Arguments.unlimitedMilliseconds("the delay", delay);
  }
}
