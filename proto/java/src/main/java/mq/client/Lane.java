package mq.client;

import com.google.protobuf.ByteString;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import mq.client.Producer.Queued;
import mq.v1.ProduceRequest;
import mq.v1.ProducerIdentity;
import mq.v1.ProducerServiceGrpc;

/**
 * Sends the records of one partition. A lane has one request in flight, and what arrives meanwhile
 * forms the next batch.
 *
 * <p>A request carries a producer id, an epoch and a sequence, by which the partition recognises a
 * retry. A batch is in doubt once an attempt may have stored it, and must then be repeated
 * unchanged. Any other batch starts a new epoch after a failure.
 */
final class Lane {
  private static final int BATCH_COUNT_MAX = 10_000;

  /** Below the default of max.message.bytes. */
  private static final int BATCH_BYTES_MAX = 900_000;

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

  /** Null while the lane is idle. */
  private Retry retry;

  /** Shrinks when a batch is refused, until the record that causes it fails alone. */
  private int countMax = BATCH_COUNT_MAX;

  private Long failingSince;

  /** That of the next request, or null if the lane needs a producer id other than lastId. */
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
      producer.schedule(this::sendBatch, 0);
    }
  }

  private void sendBatch() {
    List<Queued> batch = inDoubt != null ? inDoubt : takeBatch();
    long began = Brokers.now();
    try {
      stored(batch, attempt(batch));
    } catch (MqException error) {
      failed(
          batch,
          inDoubt != null && error.isStaleProducer() ? checkForPromotion(error) : error,
          began);
    }

    synchronized (producer) {
      if (inDoubt != null || !queue.isEmpty()) {
        producer.schedule(this::sendBatch, retry.pauseMs());
      } else {
        retry = null;
        failingSince = null;
      }
    }
  }

  private List<Queued> takeBatch() {
    synchronized (producer) {
      List<Queued> batch = new ArrayList<>();
      long sizeBytes = 0;
      while (!queue.isEmpty() && batch.size() < countMax) {
        sizeBytes += queue.getFirst().sizeBytes;
        if (sizeBytes > BATCH_BYTES_MAX && !batch.isEmpty()) {
          break;
        }
        batch.add(queue.removeFirst());
      }
      return batch;
    }
  }

  /** Returns the offset of the first record. */
  private long attempt(List<Queued> batch) {
    if (identity == null) {
      lastId = topic.producerIdAfter(retry, lastId);
      identity = ProducerIdentity.newBuilder().setProducerId(lastId);
    }

    var request =
        ProduceRequest.newBuilder()
            .setTopic(topic.name)
            .setPartition(partition)
            .setProducer(identity);
    batch.forEach(entry -> request.addRecords(entry.message.record));
    return retry
        .attempt(ProducerServiceGrpc.getProduceMethod(), request.build())
        .getPartitions(0)
        .getBaseOffset();
  }

  private void stored(List<Queued> batch, long firstOffset) {
    synchronized (producer) {
      identity.setBaseSequence((identity.getBaseSequence() + batch.size()) & Integer.MAX_VALUE);
      inDoubt = null;
      failingSince = null;
      topicId = topic.id;
      countMax = Math.min(countMax + countMax / 4 + 1, BATCH_COUNT_MAX);
      topic.noteAttempt(partition, true);
      producer.stored(batch, new Position(topic.name, partition, firstOffset));
    }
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

  private void failed(List<Queued> batch, MqException error, long began) {
    synchronized (producer) {
      if (error.isOutcomeUnknown()) {
        inDoubt = batch;
      }
      boolean isRepeatable = error.isTransient() || error.isStaleProducer();
      boolean isDivisible = batch.size() > 1 && error.mayConcernSize();

      if (inDoubt != null && error.isTransient()) {
        producer.expire(topic.name, batch, error.withOutcome(true));
      } else if (inDoubt == null && (isRepeatable || isDivisible)) {
        for (int index = batch.size() - 1; index >= 0; index--) {
          queue.addFirst(batch.get(index));
        }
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
        divertKeyless(began);
      } else if (!isDivisible) {
        topic.refreshAt = Long.MIN_VALUE;
      }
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
  private void divertKeyless(long attemptBegan) {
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
