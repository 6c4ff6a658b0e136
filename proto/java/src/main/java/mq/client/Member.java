package mq.client;

import com.google.protobuf.ByteString;
import io.grpc.Metadata;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import mq.v1.Assigned;
import mq.v1.CommitResult;
import mq.v1.GroupServiceGrpc;
import mq.v1.Processed;
import mq.v1.ReceiveRequest;
import mq.v1.ReceiveResponse;
import mq.v1.ReceiveStart;
import mq.v1.Record;
import mq.v1.Release;
import mq.v1.Revoked;
import mq.v1.TopicPartition;

/**
 * Keeps a consumer's place in its group. It reconnects, commits and releases partitions while the
 * handler runs.
 */
final class Member extends Session<ReceiveRequest, ReceiveResponse> {
  static final ReceiveRequest PROCESSED =
      ReceiveRequest.newBuilder().setProcessed(Processed.getDefaultInstance()).build();

  private static final Metadata.Key<String> RESUME =
      Metadata.Key.of("mq-resume-member", Metadata.ASCII_STRING_MARSHALLER);

  /** How often a slow handler's progress is committed. */
  private static final long COMMIT_INTERVAL_MS = 1_000;

  private final ReceiveStart.Builder start;
  private final ConsumerBuilder.Handlers handlers;
  private final Map<Key, Partition> partitions = new HashMap<>();
  private final Set<Partition> uncommitted = new HashSet<>();
  private final Set<Partition> revoked = new HashSet<>();
  private final Deque<Batch> inbox = new ArrayDeque<>();
  private Batch inHand;
  private volatile boolean isInterrupted;

  /**
   * The offsets of the one commit in flight. After a failure, they are cleared by the next tick.
   */
  private final Map<Partition, Long> committing = new HashMap<>();

  private boolean hasCommitFailed;

  /** Whether the member was removed for its handler's speed, and has committed nothing since. */
  private boolean wasTooSlow;

  /** Has the topic's id, because offsets mean nothing in a new topic of the same name. */
  private record Key(ByteString topicId, int partition) {
    Key(TopicPartition name) {
      this(name.getTopicId(), name.getPartition());
    }
  }

  /** One assignment. Its positions are next offsets, and committed is at most finished. */
  private static final class Partition {
    final TopicPartition name;
    long committed;
    long finished;

    /** The last record whose handler has failed, and how often. */
    long failedOffset;

    int failuresCount;

    /** No record is handled before this time. */
    long retryAt = Long.MIN_VALUE;

    Partition(TopicPartition name, long offset) {
      this.name = name;
      committed = offset;
      finished = offset;
    }

    /** Returns the number of the record's failures, with this one. */
    int countFailure(long offset) {
      failuresCount = offset == failedOffset ? failuresCount + 1 : 1;
      failedOffset = offset;
      return failuresCount;
    }
  }

  /** The rest of one response. */
  private record Batch(
      long streamNumber, Partition partition, List<Record> records, long nextOffset) {}

  Member(ReceiveStart.Builder start, ConsumerBuilder.Handlers handlers) {
    super(handlers.client().brokers, GroupServiceGrpc.getReceiveMethod());
    this.start = start.setManual(true).setMemberId(UUID.randomUUID().toString());
    this.handlers = handlers;
  }

  @Override
  synchronized void start() {
    super.start();
    startHandlerThread(
        "mq-consumer",
        Lifetime.KEEPS_PROGRAM_ALIVE,
        () -> {
          for (Batch batch = take(); batch != null; batch = take()) {
            handle(batch);
          }
        });
  }

  /** Returns null once the member is stopping. */
  private synchronized Batch take() {
    while (inHand == null) {
      awaitState(() -> isStopping || hasDueBatch());
      if (isStopping) {
        return null;
      }

      Batch batch = inbox.removeFirst();
      Partition partition = batch.partition;
      // A new stream begins at the committed offset, and so repeats the records that were finished
      // since.
      List<Record> records =
          batch.records.stream().filter(it -> it.getOffset() >= partition.finished).toList();
      if (owns(partition) && !revoked.contains(partition) && !records.isEmpty()) {
        inHand = new Batch(batch.streamNumber, partition, records, batch.nextOffset);
      } else {
        send(PROCESSED);
      }
    }
    isInterrupted = false;
    return inHand;
  }

  /** The delay of a retry holds nothing in hand, so it keeps no revocation or shutdown waiting. */
  private boolean hasDueBatch() {
    if (!isOpen || inbox.isEmpty()) {
      return false;
    }
    Partition partition = inbox.getFirst().partition;
    return Brokers.now() >= partition.retryAt || !owns(partition);
  }

  private void handle(Batch batch) {
    var run = new BatchRun(handlers);
    long endsAt = Brokers.now() + COMMIT_INTERVAL_MS;
    for (Record record : batch.records) {
      if (isInterrupted || Brokers.now() >= endsAt) {
        break;
      }
      Message message = Message.received(batch.partition.name, record);
      if (!run.handle(message, () -> batch.partition.countFailure(record.getOffset()))) {
        break;
      }
    }

    run.awaitSends();
    handled(batch, run);
  }

  private synchronized void handled(Batch batch, BatchRun run) {
    inHand = null;
    if (run.failure != null) {
      beginStopping(run.failure);
    } else if (run.retry != null) {
      batch.partition.retryAt = Brokers.now() + run.retry.delayMs;
    }

    int count = run.finishedCount;
    if (count > 0 && owns(batch.partition)) {
      batch.partition.finished =
          count == batch.records.size()
              ? batch.nextOffset
              : batch.records.get(count - 1).getOffset() + 1;
      uncommitted.add(batch.partition);
    }
    if (isOpen && batch.streamNumber == start.getStreamNumber()) {
      inbox.addFirst(batch);
    }
    advance();
  }

  @Override
  ReceiveRequest firstRequest(Metadata headers) {
    // A removed member whose handler hangs would take partitions from the others again.
    if (partitions.isEmpty() && inHand != null) {
      return null;
    }
    // The positions hold only while the member stays in its group, so a removal must be reported.
    if (!partitions.isEmpty()) {
      headers.put(RESUME, "true");
    }
    return ReceiveRequest.newBuilder()
        .setStart(start.setStreamNumber(start.getStreamNumber() + 1))
        .build();
  }

  @Override
  void received(ReceiveResponse response) {
    if (response.hasAssigned()) {
      assigned(response.getAssigned());
    } else if (response.hasRevoked()) {
      revoke(response.getRevoked());
    } else if (response.hasCommitted()) {
      committed(response.getCommitted());
    } else if (!isOpen) {
      hasLeft = true;
      abandonStream();
      beginStopping(
          new MqException(
              "UNIMPLEMENTED",
              "consumers need brokers of version 0.15 or later",
              MqException.Kind.PERMANENT));
    } else if (response.hasTopicPartition()) {
      Partition partition = partitions.get(new Key(response.getTopicPartition()));
      if (partition == null) {
        send(PROCESSED);
      } else {
        inbox.add(
            new Batch(
                start.getStreamNumber(),
                partition,
                response.getRecordsList(),
                response.getNextOffset()));
        notifyAll();
      }
    }
  }

  private void assigned(Assigned assigned) {
    // The first response of a stream lists the partitions that the member has kept.
    Set<Partition> missing = new HashSet<>(isOpen ? List.of() : partitions.values());
    for (var added : assigned.getAddedList()) {
      var key = new Key(added.getTopicPartition());
      Partition kept = partitions.get(key);
      if (missing.remove(kept)
          && kept.committed <= added.getNextOffset()
          && added.getNextOffset() <= kept.finished) {
        revoked.remove(kept);
        continue;
      }
      if (kept != null) {
        lose(kept); // another member or an operator has moved the offset
      }
      partitions.put(key, new Partition(added.getTopicPartition(), added.getNextOffset()));
    }
    missing.forEach(this::lose);
    isOpen = true;
    opened.complete(null);
  }

  private void revoke(Revoked notice) {
    for (TopicPartition name : notice.getPartitionsList()) {
      Partition partition = partitions.get(new Key(name));
      if (partition != null && notice.getLost()) {
        lose(partition);
      } else if (partition != null) {
        revoked.add(partition);
        isInterrupted |= isInHand(partition);
      }
    }
  }

  private void committed(CommitResult result) {
    if (result.hasError()) {
      hasCommitFailed = true;
      MqException error = MqException.of(result.getError());
      // After a loss, the stream says which partitions are gone, and the next commit leaves them
      // out.
      if (!error.isTransient() && !error.isLostMembership()) {
        uncommitted.clear();
        beginStopping(error);
      }
      return;
    }

    committing.forEach(
        (partition, offset) -> {
          partition.committed = offset;
          if (partition.finished == offset) {
            uncommitted.remove(partition);
          }
        });
    committing.clear();
    wasTooSlow = false;
  }

  @Override
  void tick() {
    if (inHand == null && hasDueBatch()) {
      notifyAll();
    }
    if (hasCommitFailed) {
      hasCommitFailed = false;
      committing.clear();
    }
  }

  @Override
  void sendDue() {
    if (committing.isEmpty() && !uncommitted.isEmpty()) {
      var request = ReceiveRequest.newBuilder();
      for (Partition partition : uncommitted) {
        committing.put(partition, partition.finished);
        request
            .getCommitBuilder()
            .addOffsetsBuilder()
            .setTopicPartition(partition.name)
            .setNextOffset(partition.finished);
      }
      send(request.build());
    }

    var released =
        revoked.stream().filter(it -> !uncommitted.contains(it) && !isInHand(it)).toList();
    if (!released.isEmpty()) {
      released.forEach(this::forget);
      var release =
          Release.newBuilder().addAllPartitions(released.stream().map(it -> it.name).toList());
      send(ReceiveRequest.newBuilder().setRelease(release).build());
    }

    if (isStopping && inHand == null && uncommitted.isEmpty()) {
      leave();
    }
  }

  @Override
  boolean disconnected(MqException error) {
    inbox.clear();
    committing.clear();
    hasCommitFailed = false;
    // Without a stream, the member would not hear that it has lost a partition.
    isInterrupted = true;

    if (error.isLostMembership()) {
      start.setMemberId(UUID.randomUUID().toString());
      List.copyOf(partitions.values()).forEach(this::lose);
    }
    return error.isTransient() || error.isLostMembership();
  }

  @Override
  void beginStopping(MqException error) {
    super.beginStopping(error);
    isInterrupted = true;
  }

  @Override
  boolean isBusy() {
    return inHand != null;
  }

  @Override
  boolean hasUnconfirmed() {
    return !uncommitted.isEmpty();
  }

  @Override
  MqException unconfirmed() {
    return hasUnconfirmed()
        ? MqException.unconfirmed(
            "the last commit is unconfirmed, so its records may be delivered again")
        : null;
  }

  private void lose(Partition partition) {
    isInterrupted |= isInHand(partition);
    if (isInHand(partition) || uncommitted.contains(partition)) {
      Brokers.LOG.warn(
          "{} has lost {}/{}, whose last records may be delivered again",
          this,
          partition.name.getTopic(),
          partition.name.getPartition());
    }

    // Slow members that kept joining would remove each other for ever, so the second time in a row
    // is fatal.
    if (isInHand(partition) && revoked.contains(partition)) {
      if (wasTooSlow) {
        beginStopping(
            new MqException(
                "UNKNOWN_MEMBER",
                "the handler takes longer than the rebalance timeout; raise that",
                MqException.Kind.PERMANENT));
      }
      wasTooSlow = true;
    }
    forget(partition);
  }

  private void forget(Partition partition) {
    partitions.remove(new Key(partition.name));
    uncommitted.remove(partition);
    revoked.remove(partition);
  }

  private boolean owns(Partition partition) {
    return partitions.get(new Key(partition.name)) == partition;
  }

  private boolean isInHand(Partition partition) {
    return inHand != null && inHand.partition == partition;
  }

  @Override
  public String toString() {
    return "the consumer of " + start.getGroup();
  }
}
