package mq.client;

import java.util.Objects;

/**
 * Says how a job is enqueued. It is immutable. The delay, TTL and priority belong to the {@link
 * Message}.
 */
public final class JobOptions {
  private static final JobOptions UNNAMED = new JobOptions(null, false, null, "");

  /** Null if the job has none, as is the idempotency key. */
  final String id;

  final boolean replaces;
  final String idempotencyKey;
  final String group;

  private JobOptions(String id, boolean replaces, String idempotencyKey, String group) {
    this.id = id;
    this.replaces = replaces;
    this.idempotencyKey = idempotencyKey;
    this.group = group;
  }

  /**
   * Names a job, with 1 to 255 bytes. While a job with this ID is unfinished in a queue of the
   * topic, no second one is stored. The ID chooses the partition, so in a topic with several
   * partitions the message must not have a key.
   */
  public static JobOptions id(String id) {
    return UNNAMED.withId(id);
  }

  /** Returns the options of a job without an ID. */
  public static JobOptions unnamed() {
    return UNNAMED;
  }

  /**
   * Makes the job take the place of an unfinished one with its ID. If that is running, the new job
   * starts afterwards.
   *
   * @throws IllegalArgumentException if the job has no ID
   */
  public JobOptions replace() {
    if (id == null) {
      throw new IllegalArgumentException("only a job with an ID can replace another");
    }
    return new JobOptions(id, true, idempotencyKey, group);
  }

  /**
   * Lets the program repeat a call without running the job again, even if that has ended meanwhile.
   * The client's own retries need no key.
   */
  public JobOptions idempotencyKey(String key) {
    return new JobOptions(id, replaces, Arguments.name("the idempotency key", key), group);
  }

  /**
   * Chooses the queue whose status and result are reported, which is necessary only if the topic
   * has several. The job still runs in all of them.
   */
  public JobOptions group(String group) {
    return new JobOptions(id, replaces, idempotencyKey, Objects.requireNonNull(group));
  }

  JobOptions withId(String id) {
    return new JobOptions(Arguments.name("the job's ID", id), replaces, idempotencyKey, group);
  }
}
