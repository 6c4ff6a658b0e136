package mq.client;

import java.nio.charset.StandardCharsets;
import java.time.Instant;
import mq.v1.JobState;

/**
 * Describes a job in one queue. A text that does not apply is empty.
 *
 * @param position has the offset -1 if no job has the ID
 * @param attempt while the job is unfinished: 1, plus the number of attempts that have failed
 * @param worker the label of the worker, while the job is running
 * @param progress see {@link Job#progress}
 * @param dueAt null unless the job is delayed
 * @param endedAt null unless the job has ended
 * @param result null unless the job has succeeded with one; see {@link Job#setResult(byte[])}
 * @param error why the job is dead or has expired, or why the result of a success is missing
 */
public record JobStatus(
    State state,
    Position position,
    int attempt,
    String worker,
    String progress,
    Instant dueAt,
    Instant endedAt,
    byte[] result,
    String error) {

  /** Says how far a job has got. The first three states are unfinished. */
  public enum State {
    /** The job waits for a worker, or for the running job that it has replaced. */
    WAITING,
    /** The job is not due yet, which also happens between attempts. */
    DELAYED,
    /** A worker holds the job, and may have only prefetched it. */
    RUNNING,
    /** A handler has accepted the job. */
    SUCCEEDED,
    /** The job was rejected, has used up its attempts, or has overflowed. */
    DEAD,
    /** The job was cancelled. */
    CANCELLED,
    /** The job's time to live has passed. */
    EXPIRED,
    /** The queue was purged, or moved past the job. */
    PURGED,
    /** The job does not match the queue's filter. */
    FILTERED,
    /** The job's record was deleted, or its queue or topic during the wait. */
    DELETED,
    /** There is no such job, or its outcome was not kept or is forgotten. */
    UNKNOWN,
    /** The job has ended in a way that this version of the library does not know. */
    UNRECOGNIZED;

    /** Returns whether the state ends a wait. */
    public boolean hasEnded() {
      return this != WAITING && this != DELAYED && this != RUNNING;
    }

    static State of(JobState state) {
      return switch (state) {
        case JOB_STATE_WAITING -> WAITING;
        case JOB_STATE_DELAYED -> DELAYED;
        case JOB_STATE_RUNNING -> RUNNING;
        case JOB_STATE_SUCCEEDED -> SUCCEEDED;
        case JOB_STATE_DEAD -> DEAD;
        case JOB_STATE_CANCELLED -> CANCELLED;
        case JOB_STATE_EXPIRED -> EXPIRED;
        case JOB_STATE_PURGED -> PURGED;
        case JOB_STATE_FILTERED -> FILTERED;
        case JOB_STATE_DELETED -> DELETED;
        case JOB_STATE_UNKNOWN -> UNKNOWN;
        default -> UNRECOGNIZED;
      };
    }
  }

  /** Returns the result decoded from UTF-8, or null. */
  public String resultText() {
    return result == null ? null : new String(result, StandardCharsets.UTF_8);
  }

  static JobStatus of(String topic, mq.v1.JobStatus status) {
    return new JobStatus(
        State.of(status.getState()),
        new Position(topic, status.getPartition(), status.getOffset()),
        status.getAttempt(),
        status.getWorker(),
        status.getProgress(),
        status.hasDueAt() ? Message.instantOf(status.getDueAt()) : null,
        status.hasEndedAt() ? Message.instantOf(status.getEndedAt()) : null,
        status.hasResult() ? status.getResult().toByteArray() : null,
        status.getError());
  }
}
