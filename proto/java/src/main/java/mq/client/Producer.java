package mq.client;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * Holds the records of send until they are settled. Each waits in its topic until its partition is
 * known, and then in that partition's lane. Keyed calls share the buffer and the senders.
 *
 * <p>The producer's monitor guards its topics, lanes, keyed calls and senders. It is not held
 * during requests or the program's callbacks.
 */
final class Producer {
  /** The memory of a buffered record besides its data. */
  private static final int RECORD_OVERHEAD_BYTES = 400;

  /** Limits the threads that describe topics and request producer ids. */
  private static final int REQUESTS_IN_FLIGHT_MAX = 64;

  final Brokers brokers;
  final int deliveryTimeoutMs;
  final Map<String, Topic> topics = new HashMap<>();

  private final Map<Broker, Sender> senders = new HashMap<>();
  private final Ledger ledger;
  private final SendHook hook;
  private final int bufferBytes;
  private final Semaphore room;
  private final ThreadPoolExecutor requests =
      new ThreadPoolExecutor(
          0,
          REQUESTS_IN_FLIGHT_MAX,
          1,
          TimeUnit.SECONDS,
          new LinkedBlockingQueue<>(),
          Brokers.daemons("mq-producer"));
  private boolean isClosed;

  static final class Queued {
    final Message message;
    final int encodedBytes;
    final int sizeBytes;
    long deadline;
    Send send;
    boolean isSettled;

    Queued(Message message) {
      this.message = message;
      encodedBytes = message.record.getSerializedSize();
      sizeBytes = RECORD_OVERHEAD_BYTES + encodedBytes;
    }

    boolean isKeyless() {
      return message.chosenPartition == Message.ANY_PARTITION && !message.record.hasKey();
    }
  }

  Producer(Brokers brokers, Ledger ledger, Settings settings) {
    this.brokers = brokers;
    this.ledger = ledger;
    hook = settings.sendHook;
    deliveryTimeoutMs = settings.deliveryTimeoutMs;
    bufferBytes = settings.bufferBytes;
    room = new Semaphore(bufferBytes, true);
    requests.setCorePoolSize(REQUESTS_IN_FLIGHT_MAX);
    Brokers.endIdleThreads(requests);
    brokers.all.forEach(broker -> senders.put(broker, new Sender(this, broker)));
  }

  CompletableFuture<Position> send(String topic, Message message) {
    Objects.requireNonNull(topic, "topic");
    Objects.requireNonNull(message, "message");
    if (hook == null) {
      return enqueue(topic, new Queued(message), null);
    }

    var outgoing = new Outgoing(topic, message);
    outgoing.show(hook);
    try {
      return enqueue(topic, new Queued(outgoing.message()), outgoing);
    } catch (MqException error) {
      outgoing.finish(null, error);
      throw error;
    }
  }

  private CompletableFuture<Position> enqueue(String topic, Queued entry, Outgoing outgoing) {
    takeRoom(entry.encodedBytes, Long.MAX_VALUE);
    synchronized (this) {
      if (isClosed) {
        releaseRoom(entry.encodedBytes);
        throw MqException.closed();
      }
      entry.deadline = Brokers.now() + deliveryTimeoutMs;
      entry.send = new Send(ledger, outgoing);
      topics.computeIfAbsent(topic, name -> new Topic(this, name)).add(entry);
      return entry.send.future;
    }
  }

  synchronized void close() {
    isClosed = true;
  }

  /** Waits until the buffer has room for a record of this encoded size. */
  void takeRoom(int encodedBytes, long timeoutMs) {
    int share = share(encodedBytes);
    // A handler that has been interrupted can still send its results, unless that would block.
    if (!room.hasQueuedThreads() && room.tryAcquire(share)) {
      return;
    }

    try {
      if (!room.tryAcquire(share, timeoutMs, TimeUnit.MILLISECONDS)) {
        throw MqException.timedOut(
            "unconfirmed messages have filled the buffer of " + bufferBytes + " bytes");
      }
    } catch (InterruptedException error) {
      throw MqException.interrupted();
    }
  }

  void releaseRoom(int encodedBytes) {
    room.release(share(encodedBytes));
  }

  /** Returns the sender for an item's next attempt. */
  Sender senderFor(Retry retry) {
    return senders.get(retry.choose());
  }

  /** Runs one attempt of a blocking request. A pause holds no thread. */
  void schedule(Runnable attempt, long pauseMs) {
    if (pauseMs == 0) {
      requests.execute(attempt);
    } else {
      brokers.timer.schedule(() -> requests.execute(attempt), pauseMs, TimeUnit.MILLISECONDS);
    }
  }

  /**
   * Returns the task that completes the futures. It leaves out the records that have timed out
   * while their batch was being retried.
   */
  Runnable stored(List<Queued> batch, Position first) {
    var sends = new Send[batch.size()];
    for (int index = 0; index < sends.length; index++) {
      sends[index] = settle(batch.get(index)) ? batch.get(index).send : null;
    }

    return () -> {
      for (int index = 0; index < sends.length; index++) {
        if (sends[index] != null) {
          sends[index].stored(
              new Position(first.topic(), first.partition(), first.offset() + index));
        }
      }
    };
  }

  void fail(String topic, Collection<Queued> entries, MqException error) {
    List<Send> sends = new ArrayList<>();
    for (Queued entry : entries) {
      if (settle(entry)) {
        sends.add(entry.send);
      }
    }
    if (sends.isEmpty()) {
      return;
    }

    brokers.threads.execute(
        () -> {
          int unobservedCount = 0;
          for (Send send : sends) {
            unobservedCount += send.failed(error) ? 1 : 0;
          }
          if (unobservedCount > 0) {
            Brokers.LOG.error(
                "could not send {} records to {}: {}", unobservedCount, topic, error.getMessage());
          }
        });
  }

  /** Fails the records whose own delivery timeout has passed. */
  void expire(String topic, Collection<Queued> entries, MqException last) {
    long now = Brokers.now();
    fail(topic, entries.stream().filter(entry -> entry.deadline < now).toList(), last);
  }

  /** Returns false if the record was settled before. */
  private boolean settle(Queued entry) {
    if (entry.isSettled) {
      return false;
    }
    entry.isSettled = true;
    releaseRoom(entry.encodedBytes);
    return true;
  }

  /**
   * Returns a record's part of the buffer. A record that is larger than the buffer takes all of it.
   */
  private int share(int encodedBytes) {
    return Math.min(RECORD_OVERHEAD_BYTES + encodedBytes, bufferBytes);
  }
}
