package mq.client;

import com.google.protobuf.ByteString;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.LongPredicate;
import mq.client.Producer.Queued;
import mq.v1.ProduceRequest;
import mq.v1.ProducerIdentity;

/**
 * Orders the records of one partition. A lane has one batch in flight, and what arrives meanwhile
 * forms the next when a sender has room for it.
 *
 * <p>A batch carries a producer id, an epoch and a sequence, by which the partition recognises a
 * retry. A batch is in doubt once an attempt may have stored it, and must then be repeated
 * unchanged. Any other batch starts a new epoch after a failure.
 */
final class Lane implements Sender.Item {
  private static final int BATCH_COUNT_MAX = 10_000;

  /** Below the default of max.message.bytes. */
  private static final int BATCH_BYTES_MAX = 900_000;

  /** An upper bound for the encoded fields of a batch, besides its topic and its records. */
  private static final int BATCH_FIELDS_BYTES = 64;

  /**
   * How long a partition may fail before its records without a key go elsewhere. An election is
   * shorter.
   */
  private static final long DIVERT_AFTER_MS = 3_000;

  private final Topic topic;
  private final Producer producer;
  private final int partition;
  private final Deque<Queued> queue = new ArrayDeque<>();
  private List<Queued> inDoubt;

  /** The batch of the present attempt, or null until a request has taken one. */
  private List<Queued> inFlight;

  private long attemptBegan;

  /** Null while the lane is idle. */
  private Retry retry;

  /** Shrinks when a batch is refused, until the record that causes it fails alone. */
  private int countMax = BATCH_COUNT_MAX;

  private Long failingSince;

  /** That of the next batch, or null if the lane needs a producer id other than lastId. */
  private ProducerIdentity.Builder identity;

  private long lastId;

  /** The id that the topic had when the partition last stored a batch of the lane. */
  private ByteString topicId;

  Lane(Topic topic, int partition) {
    this.topic = topic;
    this.partition = partition;
    producer = topic.producer;
    topicId = topic.id;
  }

  void add(Queued entry) {
    queue.add(entry);
    if (retry == null) {
      retry = new Retry(producer.brokers, producer.deliveryTimeoutMs);
      beginAttempt();
    }
  }

  @Override
  public boolean addTo(SharedRequest request) {
    // A batch in doubt cannot be cut, and a new one needs room for at least one record.
    List<Queued> least = inDoubt != null ? inDoubt : List.of(queue.getFirst());
    long leastBytes = least.stream().mapToLong(Lane::framedBytes).sum();
    if (!request.reserve(BATCH_FIELDS_BYTES + topic.name.length() + leastBytes)) {
      return false;
    }

    inFlight = takeBatch(request::reserve);
    var batch =
        ProduceRequest.newBuilder()
            .setTopic(topic.name)
            .setPartition(partition)
            .setProducer(identity)
            .setTimeoutMs((int) retry.limitMs(Long.MAX_VALUE));
    inFlight.forEach(entry -> batch.addRecords(entry.message.record));
    request.add(this, batch.build());
    return true;
  }

  @Override
  public void putBack() {
    if (inDoubt == null) {
      requeue(inFlight);
    }
    inFlight = null;
  }

  @Override
  public void failed(MqException cause) {
    MqException error = retry.failed(cause);
    if (inDoubt != null && error.isStaleProducer()) {
      producer.schedule(() -> endAttempt(checkForPromotion(error)), 0);
    } else {
      endAttempt(error);
    }
  }

  /** Returns the task that completes the futures of the batch. */
  Runnable stored(long firstOffset) {
    retry.succeeded();
    identity.setBaseSequence((identity.getBaseSequence() + inFlight.size()) & Integer.MAX_VALUE);
    inDoubt = null;
    failingSince = null;
    topicId = topic.id;
    countMax = Math.min(countMax + countMax / 4 + 1, BATCH_COUNT_MAX);
    topic.noteAttempt(partition, true);

    var completion = producer.stored(inFlight, new Position(topic.name, partition, firstOffset));
    proceed();
    return completion;
  }

  private void beginAttempt() {
    synchronized (producer) {
      attemptBegan = Brokers.now();
      if (identity == null) {
        producer.schedule(this::obtainIdentity, 0);
      } else {
        producer.senderFor(retry).add(this);
      }
    }
  }

  private void obtainIdentity() {
    try {
      lastId = topic.producerIdAfter(retry, lastId);
      identity = ProducerIdentity.newBuilder().setProducerId(lastId);
      beginAttempt();
    } catch (MqException error) {
      endAttempt(error);
    }
  }

  /** Begins the next attempt after its pause, or lets the lane become idle. */
  private void proceed() {
    inFlight = null;
    long pauseMs = retry.pauseMs();
    if (inDoubt == null && queue.isEmpty()) {
      retry = null;
      failingSince = null;
    } else if (pauseMs == 0) {
      beginAttempt();
    } else {
      producer.brokers.timer.schedule(this::beginAttempt, pauseMs, TimeUnit.MILLISECONDS);
    }
  }

  /** Returns the batch in doubt, or else the first record and those after it that get room. */
  private List<Queued> takeBatch(LongPredicate reserve) {
    if (inDoubt != null) {
      return inDoubt;
    }

    List<Queued> batch = new ArrayList<>();
    long sizeBytes = 0;
    while (!queue.isEmpty() && batch.size() < countMax) {
      Queued next = queue.getFirst();
      sizeBytes += next.sizeBytes;
      if (!batch.isEmpty() && (sizeBytes > BATCH_BYTES_MAX || !reserve.test(framedBytes(next)))) {
        break;
      }
      batch.add(queue.removeFirst());
    }
    return batch;
  }

  private void requeue(List<Queued> batch) {
    for (int index = batch.size() - 1; index >= 0; index--) {
      queue.addFirst(batch.get(index));
    }
  }

  private static long framedBytes(Queued entry) {
    return SharedRequest.FRAMING_BYTES + entry.encodedBytes;
  }

  /**
   * Ends the doubt if the topic has a new id. A promoted standby does not know the batch's
   * sequence.
   */
  private MqException checkForPromotion(MqException refused) {
    try {
      if (!topic.describe(retry).getTopicId().equals(topicId)) {
        Brokers.LOG.warn(
            "{} has a new id; records are sent again, and may be stored twice", topic.name);
        inDoubt = null;
      }
      return refused;
    } catch (MqException error) {
      return error;
    }
  }

  /** An attempt that has failed before it had a request concerns the batch that was due. */
  private void endAttempt(MqException error) {
    synchronized (producer) {
      List<Queued> batch = inFlight != null ? inFlight : takeBatch(bytes -> true);
      if (error.isOutcomeUnknown()) {
        inDoubt = batch;
      }
      boolean isRepeatable = error.isTransient() || error.isStaleProducer();
      boolean isDivisible = batch.size() > 1 && error.mayConcernSize();

      if (inDoubt != null && error.isTransient()) {
        producer.expire(topic.name, batch, error.withOutcome(true));
      } else if (inDoubt == null && (isRepeatable || isDivisible)) {
        requeue(batch);
        countMax = isDivisible ? batch.size() / 2 : countMax;
      } else {
        producer.fail(topic.name, batch, error.withOutcome(inDoubt != null));
      }

      if (inDoubt == null || batch.stream().allMatch(entry -> entry.isSettled)) {
        inDoubt = null;
        beginEpoch(error);
      }
      if (isRepeatable) {
        retry.pauseAtLeast(Retry.PAUSE_MIN_MS);
        producer.expire(topic.name, queue, error.withOutcome(false));
        queue.removeIf(entry -> entry.isSettled);
      }
      if (error.isTransient()) {
        divertKeyless();
      } else if (!isDivisible) {
        topic.refreshAt = Long.MIN_VALUE;
      }
      proceed();
    }
  }

  /**
   * Keeps the partition from taking other records for a retry, and from storing a late attempt
   * behind them.
   */
  private void beginEpoch(MqException error) {
    if (identity == null
        || error.isStaleProducer()
        || identity.getProducerEpoch() == Short.MAX_VALUE) {
      identity = null;
    } else {
      identity.setProducerEpoch(identity.getProducerEpoch() + 1).setBaseSequence(0);
    }
  }

  /**
   * Takes a failing partition out of the rotation, and in time moves its waiting records that can
   * go anywhere.
   */
  private void divertKeyless() {
    topic.noteAttempt(partition, false);
    failingSince = failingSince == null ? attemptBegan : failingSince;
    if (Brokers.now() - failingSince < DIVERT_AFTER_MS) {
      return;
    }

    topic.refreshIfDue();
    if (topic.hasAvailablePartition()) {
      List<Queued> diverted = queue.stream().filter(Queued::isKeyless).toList();
      queue.removeIf(Queued::isKeyless);
      diverted.forEach(topic::route);
    }
  }
}
