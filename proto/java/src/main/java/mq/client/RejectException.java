package mq.client;

import java.util.Objects;

/** Thrown by a worker's handler, so that its job becomes a dead letter. */
public final class RejectException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The dead letter keeps the first 200 characters of the reason. */
  public RejectException(String reason) {
    super(Objects.requireNonNullElse(reason, ""));
  }
}
