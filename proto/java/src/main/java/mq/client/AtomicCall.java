package mq.client;

import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import mq.v1.GroupOffsets;
import mq.v1.ProduceAtomicRequest;
import mq.v1.ProducerServiceGrpc;
import mq.v1.TopicRecords;

/**
 * Builds a call that stores messages in several topics and commits a group's offsets, all or
 * nothing.
 */
public final class AtomicCall {
  private final Brokers brokers;
  private final ProduceAtomicRequest.Builder request =
      ProduceAtomicRequest.newBuilder().setIdempotencyKey(UUID.randomUUID().toString());
  private TopicRecords.Builder run;

  AtomicCall(Brokers brokers) {
    this.brokers = brokers;
  }

  /**
   * Lets another process repeat the call, as with {@link MqClient#sendOnce}. The default is a
   * random key.
   */
  public AtomicCall idempotencyKey(String key) {
    request.setIdempotencyKey(key);
    return this;
  }

  /** Adds a message. */
  public AtomicCall write(String topic, Message message) {
    if (run == null || !run.getTopic().equals(topic)) {
      run = request.addWritesBuilder().setTopic(topic);
    }
    run.addRecords(message.record).addPartitions(message.chosenPartition);
    return this;
  }

  /** Sets the offsets of a group without members. Each names the next record to read. */
  public AtomicCall commit(String group, List<Position> nextOffsets) {
    var commit = GroupOffsets.newBuilder().setGroup(group);
    for (Position next : nextOffsets) {
      commit
          .addOffsetsBuilder()
          .setNextOffset(next.offset())
          .getTopicPartitionBuilder()
          .setTopic(next.topic())
          .setPartition(next.partition());
    }
    return commit(commit.build());
  }

  AtomicCall commit(GroupOffsets offsets) {
    request.setCommit(offsets);
    return this;
  }

  /**
   * Makes the call, and blocks until it is durable. After an exception, calling this again stores
   * nothing twice.
   */
  public Stored send() {
    var response = brokers.call(ProducerServiceGrpc.getProduceAtomicMethod(), request.build());
    List<Position> positions = new ArrayList<>();
    for (var write : request.getWritesOrBuilderList()) {
      for (int remaining = write.getRecordsCount(); remaining > 0; remaining--) {
        int index = positions.size();
        positions.add(
            new Position(
                write.getTopic(), response.getPartitions(index), response.getOffsets(index)));
      }
    }
    return new Stored(List.copyOf(positions), response.getIsRepeat());
  }
}
