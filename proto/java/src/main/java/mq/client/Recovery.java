package mq.client;

import java.time.Duration;
import java.util.Objects;

/** What a consumer does with a message whose handler has failed. */
public final class Recovery {
  /** Commits the message as if it had been handled. */
  public static final Recovery SKIP = new Recovery(Action.SKIP, 0, null);

  /** Ends the subscription with the handler's error, without committing the message. */
  public static final Recovery STOP = new Recovery(Action.STOP, 0, null);

  final Action action;
  final int delayMs;
  final String topic;

  enum Action {
    RETRY,
    SKIP,
    DEAD_LETTER,
    STOP
  }

  private Recovery(Action action, int delayMs, String topic) {
    this.action = action;
    this.delayMs = delayMs;
    this.topic = topic;
  }

  /**
   * Calls the handler again after a delay, in which the consumer handles no other message. A
   * shutdown or a revocation ends the delay without committing the message.
   */
  public static Recovery retryAfter(Duration delay) {
    return new Recovery(Action.RETRY, Arguments.milliseconds("the delay", delay), null);
  }

  /** Stores a copy with the headers of a dead letter in a topic, and then commits the message. */
  public static Recovery deadLetter(String topic) {
    return new Recovery(Action.DEAD_LETTER, 0, Objects.requireNonNull(topic));
  }
}
