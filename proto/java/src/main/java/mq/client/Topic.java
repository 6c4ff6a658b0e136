package mq.client;

import com.google.protobuf.ByteString;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import mq.client.Producer.Queued;
import mq.v1.AdminServiceGrpc;
import mq.v1.DescribeTopicRequest;
import mq.v1.InitProducerRequest;
import mq.v1.ProducerServiceGrpc;
import mq.v1.Replica;

/** Chooses the partitions of a producer's records. */
final class Topic {
  /** How long a description is trusted while no request fails. */
  private static final long REFRESH_INTERVAL_MS = 10_000;

  /** The most that goes to one partition in a row, of the records without a key. */
  private static final long STICKY_BYTES = 64 << 10;

  final Producer producer;
  final String name;
  ByteString id;
  long refreshAt = Long.MIN_VALUE;

  /** Zero until the topic has been described. */
  private int partitionCount;

  private final BitSet available = new BitSet();
  private final List<Queued> unrouted = new ArrayList<>();
  private final Map<Integer, Lane> lanes = new HashMap<>();
  private boolean isDescribing;

  /** The partition for records without a key. */
  private int sticky;

  private long stickySentBytes;

  /** Held while a producer id is requested, so that the lanes share the result. */
  private final Object producerIdLock = new Object();

  private long producerId;

  Topic(Producer producer, String name) {
    this.producer = producer;
    this.name = name;
  }

  void add(Queued entry) {
    if (partitionCount > 0) {
      route(entry);
    } else {
      unrouted.add(entry);
    }
    refreshIfDue();
  }

  void route(Queued entry) {
    int partition = entry.message.chosenPartition;
    if (entry.isKeyless()) {
      partition = sticky;
      stickySentBytes += entry.sizeBytes;
      if (stickySentBytes >= STICKY_BYTES) {
        advanceSticky();
      }
    } else if (partition == Message.ANY_PARTITION) {
      partition =
          (murmur2(entry.message.record.getKey().asReadOnlyByteBuffer()) & Integer.MAX_VALUE)
              % partitionCount;
    }
    lanes.computeIfAbsent(partition, number -> new Lane(this, number)).add(entry);
  }

  boolean hasAvailablePartition() {
    return available.get(sticky);
  }

  void noteAttempt(int partition, boolean hasSucceeded) {
    if (partition < partitionCount) {
      available.set(partition, hasSucceeded);
    }
    if (partition == sticky) {
      advanceSticky();
    }
  }

  void refreshIfDue() {
    if (!isDescribing && Brokers.now() >= refreshAt) {
      isDescribing = true;
      var retry = new Retry(producer.brokers, Long.MAX_VALUE);
      producer.schedule(() -> refresh(retry), 0);
    }
  }

  mq.v1.Topic describe(Retry retry) {
    var request = DescribeTopicRequest.newBuilder().setTopic(name).build();
    return retry.attempt(AdminServiceGrpc.getDescribeTopicMethod(), request).getTopic();
  }

  /** Returns a producer id that is newer than a lane's last one, which is 0 at first. */
  long producerIdAfter(Retry retry, long lastId) {
    synchronized (producerIdLock) {
      try {
        if (producerId == lastId) {
          var request = InitProducerRequest.getDefaultInstance();
          producerId =
              retry.attempt(ProducerServiceGrpc.getInitProducerMethod(), request).getProducerId();
        }
        return producerId;
      } catch (MqException error) {
        throw error.withOutcome(false);
      }
    }
  }

  private void refresh(Retry retry) {
    try {
      update(describe(retry));
    } catch (MqException error) {
      failUnrouted(error.withOutcome(false));
    }

    synchronized (producer) {
      if (!unrouted.isEmpty()) {
        producer.schedule(() -> refresh(retry), retry.pauseMs());
        return;
      }
      isDescribing = false;
      refreshAt = Brokers.now() + REFRESH_INTERVAL_MS;
      if (partitionCount == 0) {
        producer.topics.remove(name);
      }
    }
  }

  private void failUnrouted(MqException error) {
    synchronized (producer) {
      if (error.isTransient()) {
        producer.expire(name, unrouted, error);
      } else {
        producer.fail(name, unrouted, error);
      }
      unrouted.removeIf(entry -> entry.isSettled);
    }
  }

  private void update(mq.v1.Topic description) {
    synchronized (producer) {
      id = description.getTopicId();
      partitionCount = description.getPartitionCount();
      available.clear();
      for (var partition : description.getPartitionsList()) {
        boolean isInSync = partition.getReplicasList().stream().anyMatch(Replica::getInSync);
        available.set(partition.getId(), partition.getLeaderId() != 0 && isInSync);
      }

      // A random start keeps short-lived programs from all writing to partition 0.
      sticky = ThreadLocalRandom.current().nextInt(partitionCount);
      advanceSticky();
      unrouted.forEach(this::route);
      unrouted.clear();
    }
  }

  /** Moves to the next available partition, if there is one. */
  private void advanceSticky() {
    stickySentBytes = 0;
    int next = available.nextSetBit(sticky + 1);
    if (!available.isEmpty()) {
      sticky = next >= 0 ? next : available.nextSetBit(0);
    }
  }

  /** Returns the hash by which brokers and Kafka's clients choose the partition of a key. */
  private static int murmur2(ByteBuffer key) {
    final int factor = 0x5bd1e995;
    key.order(ByteOrder.LITTLE_ENDIAN);
    int hash = 0x9747b28c ^ key.remaining();
    while (key.remaining() >= Integer.BYTES) {
      int word = key.getInt() * factor;
      hash = (hash * factor) ^ ((word ^ (word >>> 24)) * factor);
    }

    if (key.hasRemaining()) {
      for (int shift = 0; key.hasRemaining(); shift += Byte.SIZE) {
        hash ^= Byte.toUnsignedInt(key.get()) << shift;
      }
      hash *= factor;
    }
    hash = (hash ^ (hash >>> 13)) * factor;
    return hash ^ (hash >>> 15);
  }
}
