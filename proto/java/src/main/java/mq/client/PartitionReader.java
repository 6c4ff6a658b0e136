package mq.client;

import java.time.Duration;
import java.util.List;
import java.util.function.LongFunction;
import mq.v1.ConsumerServiceGrpc;
import mq.v1.FetchRequest;
import mq.v1.ItemError;
import mq.v1.ListOffsetsRequest;
import mq.v1.PartitionOffset;
import mq.v1.TopicPartition;

/**
 * Reads one partition without a group. It holds no resources, and only one thread at a time may use
 * it.
 */
public final class PartitionReader {
  /** How long the broker may hold a request while the partition has no new record. */
  private static final long FETCH_WAIT_MAX_MS = 2_000;

  private final Brokers brokers;
  private final Retry retry;

  /** Has the topic's id, because offsets mean nothing in a new topic of the same name. */
  private final TopicPartition partition;

  private long nextOffset;

  PartitionReader(Brokers brokers, String topic, int number, Start start) {
    this.brokers = brokers;
    retry = new Retry(brokers, Long.MAX_VALUE);
    var request = ListOffsetsRequest.newBuilder();
    request
        .addPartitionsBuilder()
        .setSpec(start.spec)
        .getTopicPartitionBuilder()
        .setTopic(topic)
        .setPartition(number);

    PartitionOffset found =
        repeat(
            brokers.timeoutMs,
            remainingMs -> {
              var offset =
                  retry
                      .attempt(
                          ConsumerServiceGrpc.getListOffsetsMethod(), request.build(), remainingMs)
                      .getOffsets(0);
              if (offset.hasError()) {
                throw refused(offset.getError());
              }
              return offset;
            });
    partition = found.getTopicPartition();
    nextOffset = found.getOffset();
  }

  /**
   * Returns the next messages, or none if none arrives in time. Transient errors are logged and
   * retried.
   *
   * @throws MqException with the reason OFFSET_OUT_OF_RANGE if the next message has been deleted
   */
  public List<Message> poll(Duration timeout) {
    long deadline = Brokers.now() + Arguments.milliseconds("the timeout", timeout);
    List<Message> messages;
    try {
      do {
        messages = repeat(deadline - Brokers.now(), this::fetch);
      } while (messages.isEmpty() && Brokers.now() < deadline);
    } catch (MqException error) {
      if (!error.isTransient()) {
        throw error;
      }
      return List.of();
    }
    return messages;
  }

  private List<Message> fetch(long remainingMs) {
    long waitMs =
        Math.min(Math.min(FETCH_WAIT_MAX_MS, brokers.timeoutMs / 4), Math.max(remainingMs, 0));
    var request = FetchRequest.newBuilder().setMaxWaitMs((int) waitMs);
    request
        .addPartitionsBuilder()
        .setTopicPartition(partition)
        .getStartBuilder()
        .setOffset(nextOffset);
    var response = retry.longPoll(ConsumerServiceGrpc.getFetchMethod(), request.build());
    if (response.getPartitionsCount() == 0) {
      return List.of();
    }

    var fetched = response.getPartitions(0);
    if (fetched.hasError()) {
      throw refused(fetched.getError());
    }
    nextOffset = fetched.getNextOffset();
    return fetched.getRecordsList().stream().map(it -> Message.received(partition, it)).toList();
  }

  private MqException refused(ItemError item) {
    MqException error = retry.failed(MqException.of(item));
    retry.pauseAtLeast(Retry.PAUSE_MAX_MS); // the call itself has succeeded, which resets the pause
    return error;
  }

  /** The attempt gets the remaining time. */
  private <T> T repeat(long timeoutMs, LongFunction<T> attempt) {
    long deadline = Brokers.now() + timeoutMs;
    while (true) {
      try {
        retry.sleep();
        return attempt.apply(deadline - Brokers.now());
      } catch (MqException cause) {
        MqException error = cause.withOutcome(false);
        if (error.isTransient()) {
          Brokers.LOG.warn("the reader is retrying: {}", error.getMessage());
        }
        if (!error.isTransient() || Brokers.now() >= deadline) {
          throw error;
        }
      }
    }
  }
}
