package mq.client;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import mq.v1.GroupOffsets;
import mq.v1.ProduceAtomicRequest;
import mq.v1.ProduceOnceRequest;
import mq.v1.ProducerServiceGrpc;
import mq.v1.TopicRecords;

/**
 * Builds a call that stores messages in several topics and commits a group's offsets, all or
 * nothing.
 */
public final class AtomicCall {
  private final MqClient client;
  private final List<Write> writes = new ArrayList<>();
  private final ProduceAtomicRequest.Builder request =
      ProduceAtomicRequest.newBuilder().setIdempotencyKey(UUID.randomUUID().toString());
  private TopicRecords.Builder run;

  /** The number of writes in the request. A repeat must not differ by the headers of a hook. */
  private int addedCount;

  AtomicCall(MqClient client) {
    this.client = client;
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
    writes.add(new Write(Objects.requireNonNull(topic), Objects.requireNonNull(message)));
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
   * nothing twice. Calls without offsets share requests and the buffer with other sends.
   */
  public Stored send() {
    return Outgoing.around(client.sendHook, writes, this::call);
  }

  private Stored call(List<Write> shown) {
    for (Write write : shown.subList(addedCount, shown.size())) {
      if (run == null || !run.getTopic().equals(write.topic())) {
        run = request.addWritesBuilder().setTopic(write.topic());
      }
      run.addRecords(write.message().record).addPartitions(write.message().chosenPartition);
    }
    addedCount = shown.size();

    ProduceAtomicRequest built = request.build();
    if (!built.hasCommit() && !shown.isEmpty()) {
      var once =
          ProduceOnceRequest.newBuilder()
              .setIdempotencyKey(built.getIdempotencyKey())
              .addAllAtomicWrites(built.getWritesList());
      return new KeyedCall(client.producer, once.build()).run(shown);
    }

    var response = client.brokers.call(ProducerServiceGrpc.getProduceAtomicMethod(), built);
    return Stored.of(
        shown, response.getPartitionsList(), response.getOffsetsList(), response.getIsRepeat());
  }
}
