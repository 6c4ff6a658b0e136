package mq.client;

import java.security.SecureRandom;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;
import mq.v1.EnqueuedJob;
import mq.v1.JobRef;
import mq.v1.NewJob;

/** Enqueues the jobs of a client, makes their handles, and keeps the session for their waits. */
final class Jobs {
  private static final int PREFIX_RANDOM_BYTES = 10;

  final Brokers brokers;
  private final MqClient client;
  private final Enqueuer enqueuer;

  /** With a counter, this gives IDs and idempotency keys without random bytes for each. */
  private final String namePrefix = randomPrefix();

  private final AtomicLong namesCount = new AtomicLong();

  /** Null until the first wait. This object's monitor guards it, and also isClosed. */
  private Waits waits;

  private boolean isClosed;

  Jobs(MqClient client) {
    this.client = client;
    brokers = client.brokers;
    enqueuer = new Enqueuer(client.producer);
  }

  JobHandle handle(String topic, String id) {
    var job = JobRef.newBuilder().setTopic(topic).setId(Arguments.name("the job's ID", id));
    return new JobHandle(this, job.build(), false);
  }

  JobHandle handle(Position position) {
    return new JobHandle(this, reference(position).build(), false);
  }

  JobHandle enqueue(String topic, Message message, JobOptions options) {
    if (options.id != null) {
      return enqueueNamed(topic, message, options, brokers.timeoutMs);
    }

    Position position =
        options.idempotencyKey == null
            ? Subscription.await(client.send(topic, message))
            : client.sendOnce(options.idempotencyKey, topic, message).positions().getFirst();
    return handle(position).inGroup(options.group);
  }

  byte[] call(String topic, Message message, JobOptions options, Duration timeout)
      throws TimeoutException {
    long timeoutMs = Arguments.unlimitedMilliseconds("the timeout", timeout);
    Arguments.atLeast("the timeout in ms", timeoutMs, 1);
    long began = Brokers.now();

    // A repeat with the program's idempotency key must have the same ID, or it would go to another
    // partition.
    JobOptions named = options.id != null ? options : options.withId(keyOrNewName(options));
    JobHandle job;
    try {
      job = enqueueNamed(topic, message, named, Math.min(timeoutMs, brokers.timeoutMs));
    } catch (MqException error) {
      if (error.isTransient() && timeoutMs <= brokers.timeoutMs) {
        throw timedOut("the job for " + topic + " is unconfirmed", timeoutMs, error);
      }
      throw error;
    }
    return job.result(Duration.ofMillis(Math.max(timeoutMs - (Brokers.now() - began), 1)));
  }

  mq.v1.JobStatus await(JobRef job, long timeoutMs) throws TimeoutException {
    var wait = new Waits.Wait(job, timeoutMs);
    add(wait);
    return wait.await();
  }

  /** Ends the waits, and refuses later ones. */
  synchronized void close() {
    isClosed = true;
    if (waits != null) {
      waits.stop(MqException.closed());
    }
  }

  /** The cause may be null. */
  static TimeoutException timedOut(String problem, long timeoutMs, MqException cause) {
    var error = new TimeoutException(problem + " after " + timeoutMs + " ms");
    error.initCause(cause);
    return error;
  }

  private synchronized void add(Waits.Wait wait) {
    if (isClosed) {
      throw MqException.closed();
    }
    if (waits == null || !waits.add(wait)) {
      waits = new Waits(brokers, wait);
      waits.start();
    }
  }

  private JobHandle enqueueNamed(
      String topic, Message message, JobOptions options, long timeoutMs) {
    Objects.requireNonNull(topic, "topic");
    if (message.chosenPartition != Message.ANY_PARTITION) {
      throw new IllegalArgumentException(
          "the ID of a job chooses its partition, so its message must not choose one");
    }

    var job =
        NewJob.newBuilder()
            .setId(options.id)
            .setReplace(options.replaces)
            .setIdempotencyKey(keyOrNewName(options));
    // The hook needs only the position, so the flag of Stored carries whether the job existed.
    Stored stored =
        Outgoing.around(
            client.sendHook,
            List.of(new Write(topic, message)),
            shown -> {
              job.setRecord(shown.getFirst().message().record);
              EnqueuedJob outcome = enqueuer.store(topic, job.build(), timeoutMs);
              var position = new Position(topic, outcome.getPartition(), outcome.getOffset());
              return new Stored(List.of(position), outcome.getExisted());
            });

    var reference = reference(stored.positions().getFirst());
    return new JobHandle(
        this, reference.setId(options.id).setGroup(options.group).build(), stored.isRepeat());
  }

  private String keyOrNewName(JobOptions options) {
    return options.idempotencyKey != null
        ? options.idempotencyKey
        : namePrefix + Long.toString(namesCount.incrementAndGet(), Character.MAX_RADIX);
  }

  private static JobRef.Builder reference(Position position) {
    return JobRef.newBuilder()
        .setTopic(position.topic())
        .setPartition(position.partition())
        .setOffset(position.offset());
  }

  private static String randomPrefix() {
    var bytes = new byte[PREFIX_RANDOM_BYTES];
    new SecureRandom().nextBytes(bytes);
    return HexFormat.of().formatHex(bytes) + "-";
  }
}
