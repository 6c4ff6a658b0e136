package mq.client;

import io.grpc.Metadata;
import io.grpc.Status;
import java.util.Arrays;
import java.util.Set;
import mq.v1.ItemError;

/** A failed call. */
public class MqException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The codes with which gRPC or a proxy says that a broker was not reached, or has gone. */
  private static final Set<String> TRANSPORT_CODES =
      Set.of("UNAVAILABLE", "DEADLINE_EXCEEDED", "UNKNOWN", "INTERNAL", "CANCELLED");

  /** Every request but runSchedule is safe to repeat, so these reasons are transient too. */
  private static final Set<String> REPEATABLE_REASONS =
      Set.of("OUTCOME_UNKNOWN", "SESSION_EXPIRED", "RESPONSES_NOT_READ");

  private final String reason;
  private final String problem;
  private final Kind kind;
  private final boolean isOutcomeUnknown;
  private final long retryAfterMs;
  private transient Position position;

  enum Kind {
    PERMANENT,
    TRANSIENT,
    /** Transient, and no broker has responded. */
    SILENCE
  }

  MqException(String reason, String problem, Kind kind) {
    this(reason, problem, kind, false, 0, null);
  }

  MqException(
      String reason,
      String problem,
      Kind kind,
      boolean isOutcomeUnknown,
      long retryAfterMs,
      Throwable cause) {
    super(
        problem
            + " ("
            + reason
            + ")"
            + (isOutcomeUnknown ? "; an attempt may have been carried out" : ""),
        cause);
    this.reason = reason;
    this.problem = problem;
    this.kind = kind;
    this.isOutcomeUnknown = isOutcomeUnknown;
    this.retryAfterMs = retryAfterMs;
  }

  /**
   * Returns a name from mq's error reference, such as UNKNOWN_TOPIC, or a gRPC code if no broker
   * has responded.
   */
  public String reason() {
    return reason;
  }

  /**
   * Returns whether the error may go away by itself. The client has already retried until its
   * timeout.
   */
  public boolean isTransient() {
    return kind != Kind.PERMANENT;
  }

  /** Returns whether an attempt may have been carried out. */
  public boolean isOutcomeUnknown() {
    return isOutcomeUnknown;
  }

  /** Returns the position of the message at which a consumer has ended, or null. */
  public Position position() {
    return position;
  }

  boolean is(String... reasons) {
    return Set.of(reasons).contains(reason);
  }

  boolean isSilence() {
    return kind == Kind.SILENCE;
  }

  /** True if a request with fewer records may succeed. */
  boolean mayConcernSize() {
    return is("BATCH_TOO_LARGE", "INVALID_REQUEST");
  }

  boolean isLostMembership() {
    return is("UNKNOWN_MEMBER", "FENCED_EPOCH");
  }

  boolean isStaleProducer() {
    return is("UNKNOWN_PRODUCER", "OUT_OF_ORDER_SEQUENCE", "FENCED_EPOCH");
  }

  long retryAfterMs() {
    return retryAfterMs;
  }

  /** Returns a copy that speaks for all attempts. A refusal says nothing about those before it. */
  MqException withOutcome(boolean isUnknown) {
    return copy(problem, isUnknown, position);
  }

  /** Returns a copy that names a consumer's message, and what has happened to it. */
  MqException at(Position where, String event) {
    String place =
        "topic "
            + where.topic()
            + ", partition "
            + where.partition()
            + ", offset "
            + where.offset();
    return copy(event + " at " + place + ": " + problem, isOutcomeUnknown, where);
  }

  /** Returns a copy with the calling thread's stack. */
  MqException copy() {
    return withOutcome(isOutcomeUnknown);
  }

  private MqException copy(String text, boolean isUnknown, Position where) {
    var copy = new MqException(reason, text, kind, isUnknown, retryAfterMs, getCause());
    copy.position = where;
    Arrays.stream(getSuppressed()).forEach(copy::addSuppressed);
    return copy;
  }

  static MqException closed() {
    return new MqException("CLOSED", "the client is closed", Kind.PERMANENT);
  }

  /** Also sets the thread's flag again, for its caller to see. */
  static MqException interrupted() {
    Thread.currentThread().interrupt();
    return new MqException("CANCELLED", "the thread was interrupted", Kind.PERMANENT);
  }

  static MqException timedOut(String problem) {
    return new MqException("DEADLINE_EXCEEDED", problem, Kind.TRANSIENT);
  }

  static MqException unconfirmed(String problem) {
    return new MqException("UNAVAILABLE", problem, Kind.TRANSIENT).withOutcome(true);
  }

  static MqException lockLost() {
    return new MqException("LOCK_LOST", "the worker no longer holds the job", Kind.PERMANENT);
  }

  static MqException handlerFailed(Position position, Throwable cause) {
    return new MqException("HANDLER_FAILED", cause.toString(), Kind.PERMANENT, false, 0, cause)
        .at(position, "the handler failed");
  }

  static MqException of(ItemError item) {
    String reason = item.getReason().name().replace("ERROR_REASON_", "");
    return refusal(reason, item.getMessage(), item.getRetriable(), item.getRetryAfterMs());
  }

  /** Without mq's trailers, the error comes from the transport or from a proxy. */
  static MqException of(String address, Status status, Metadata trailers, boolean wasSent) {
    String reason = trailer(trailers, "mq-reason", "");
    if (!reason.isEmpty()) {
      boolean isRetriable = trailer(trailers, "mq-retriable", "").equals("true");
      return refusal(
          reason,
          status.getDescription(),
          isRetriable,
          Long.parseLong(trailer(trailers, "mq-retry-after-ms", "0")));
    }

    String code = status.getCode().name();
    boolean isTransport = TRANSPORT_CODES.contains(code);
    Throwable cause = status.getCause();
    String problem =
        address + ": " + status.getDescription() + (cause == null ? "" : ": " + cause.getMessage());
    return new MqException(
        code,
        problem,
        isTransport ? Kind.SILENCE : Kind.PERMANENT,
        isTransport && wasSent,
        0,
        cause);
  }

  private static MqException refusal(
      String reason, String problem, boolean isRetriable, long retryAfterMs) {
    Kind kind =
        isRetriable || REPEATABLE_REASONS.contains(reason) ? Kind.TRANSIENT : Kind.PERMANENT;
    return new MqException(
        reason, problem, kind, reason.equals("OUTCOME_UNKNOWN"), retryAfterMs, null);
  }

  private static String trailer(Metadata trailers, String name, String absent) {
    String value = trailers.get(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER));
    return value == null ? absent : value;
  }
}
