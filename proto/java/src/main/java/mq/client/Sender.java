package mq.client;

import io.grpc.Metadata;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;

/**
 * Gathers the lanes and keyed calls that are ready for one broker into shared requests.
 *
 * <p>A request is unreceived until its first response, which a broker sends promptly even if every
 * partition hangs. One request is unreceived at a time, and what becomes ready meanwhile forms the
 * next. A received request holds up no other, however long its outcomes take.
 *
 * <p>A client uses one broker at a time, and so one sender. Only the items that have failed try the
 * other brokers, whose separate senders keep a hanging broker from delaying the healthy items.
 *
 * <p>The producer's monitor guards the sender and its items.
 */
final class Sender {
  /** Leaves streams for other calls. A broker allows 256 on a connection, and nginx 128. */
  private static final int OPEN_REQUESTS_MAX = 100;

  final Producer producer;
  final Broker broker;
  private final Window window = new Window();

  /** Oldest first, so that items take turns when the window is full. */
  private final Deque<Item> waiting = new ArrayDeque<>();

  /** The requests that have been received and have not ended, oldest first. */
  private final Deque<SharedRequest> open = new ArrayDeque<>();

  /** True while a request is being formed or is unreceived. */
  private boolean isBusy;

  /** A lane or a keyed call. Each submission to a sender ends with one outcome or one put-back. */
  interface Item {
    /** Adds as much as fits. Returns false if that is nothing, which an empty request rules out. */
    boolean addTo(SharedRequest request);

    /** Ends the attempt, whether or not the item was added to a request. */
    void failed(MqException error);

    /** Takes back what was added to a request that was certainly not carried out. */
    void putBack();
  }

  Sender(Producer producer, Broker broker) {
    this.producer = producer;
    this.broker = broker;
  }

  void add(Item item) {
    waiting.add(item);
    if (!isBusy) {
      proceed();
    }
  }

  /** Returns false if the item was not waiting. */
  boolean remove(Item item) {
    return waiting.remove(item);
  }

  void received(SharedRequest request) {
    window.received(request.elapsedMs(), request.isFull());
    open.add(request);
    proceed();
  }

  void ended(SharedRequest request) {
    open.remove(request);
  }

  /** Handles the failure of a request that has had no response. */
  void failedUnreceived(SharedRequest request, MqException error) {
    List<Item> items = request.unanswered();
    boolean isTooLarge = error.is("BATCH_TOO_LARGE");
    if (isTooLarge) {
      window.refused(request.sizeBytes());
    } else if (error.is("DEADLINE_EXCEEDED")) {
      window.shrink();
    }

    // The waiting items would otherwise find out one window at a time, long after their timeouts.
    if (error.isSilence()) {
      failWaiting(error.withOutcome(false));
    }

    if (isTooLarge && items.size() > 1) {
      for (int index = items.size() - 1; index >= 0; index--) {
        items.get(index).putBack();
        waiting.addFirst(items.get(index));
      }
    } else {
      items.forEach(item -> item.failed(error));
    }
    proceed();
  }

  private void proceed() {
    isBusy = !waiting.isEmpty();
    if (isBusy) {
      producer.brokers.threads.execute(this::sendRequest);
    }
  }

  /** Runs on a thread of the client and without the monitor, since the token function may block. */
  private void sendRequest() {
    Metadata headers;
    try {
      headers = producer.brokers.headers();
    } catch (MqException error) {
      synchronized (producer) {
        failWaiting(error);
        proceed();
      }
      return;
    }

    SharedRequest request;
    SharedRequest displaced;
    synchronized (producer) {
      request = new SharedRequest(this, window.sizeBytes());
      while (!waiting.isEmpty() && waiting.getFirst().addTo(request)) {
        waiting.removeFirst();
      }
      if (request.isEmpty()) {
        proceed();
        return;
      }
      displaced = open.size() >= OPEN_REQUESTS_MAX ? open.removeFirst() : null;
    }

    // Waiting for a free stream would let hanging partitions block the healthy ones.
    if (displaced != null) {
      displaced.displace();
    }
    request.send(headers);
  }

  private void failWaiting(MqException error) {
    List<Item> items = List.copyOf(waiting);
    waiting.clear();
    items.forEach(item -> item.failed(error));
  }
}
