package mq.client;

import io.grpc.Metadata;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import mq.v1.GroupServiceGrpc;
import mq.v1.ReceiveRequest;
import mq.v1.ReceiveResponse;
import mq.v1.ReceiveStart;

/** Processes exactly once: each offset is committed by the atomic call that stores its results. */
final class Processor extends Session<ReceiveRequest, ReceiveResponse> {
  private final ReceiveStart start;
  private final ConsumerBuilder.BatchHandler handler;
  private final Deque<ReceiveResponse> inbox = new ArrayDeque<>();
  private boolean isHandling;

  Processor(
      Brokers brokers, Ledger ledger, ReceiveStart start, ConsumerBuilder.BatchHandler handler) {
    super(brokers, ledger, GroupServiceGrpc.getReceiveMethod());
    this.start = start;
    this.handler = handler;
  }

  @Override
  synchronized void start() {
    super.start();
    opened.complete(null); // this kind of stream has no first notice
    startHandlerThread(
        "mq-processor",
        () -> {
          for (ReceiveResponse response = take(); response != null; response = take()) {
            MqException error = store(response);
            change(() -> stored(error));
          }
        });
  }

  /** Returns null once the processor is stopping. */
  private synchronized ReceiveResponse take() {
    awaitState(() -> isStopping || !inbox.isEmpty());
    isHandling = !isStopping;
    return isHandling ? inbox.removeFirst() : null;
  }

  /** Returns why the results were not stored, or null. */
  private MqException store(ReceiveResponse response) {
    var call = new AtomicCall(brokers).commit(response.getCommit());
    List<Message> messages =
        response.getRecordsList().stream()
            .map(it -> Message.received(response.getTopicPartition(), it))
            .toList();
    Ledger.Mark before = ledger.mark();
    try {
      if (!messages.isEmpty()) {
        handler.handle(messages).forEach(write -> call.write(write.topic(), write.message()));
      }
    } catch (Throwable error) {
      return MqException.handlerFailed(error);
    }

    MqException lost = ledger.afterSends(before).join();
    if (lost != null) {
      return MqException.handlerFailed(lost);
    }
    try {
      call.send();
      return null;
    } catch (MqException error) {
      return error;
    }
  }

  private void stored(MqException error) {
    isHandling = false;
    if (error == null) {
      if (isOpen) {
        send(Member.PROCESSED);
      }
      return;
    }

    // The next response would skip the records whose results were not stored, so the stream must
    // not be used again.
    abandonStream();
    if (disconnected(error)) {
      Brokers.LOG.warn("{} is joining again: {}", this, error.getMessage());
    } else {
      beginStopping(error);
    }
  }

  @Override
  ReceiveRequest firstRequest(Metadata headers) {
    // The next stream begins at the committed offset, which the call in progress may still move.
    return isHandling ? null : ReceiveRequest.newBuilder().setStart(start).build();
  }

  @Override
  void received(ReceiveResponse response) {
    isOpen = true;
    inbox.add(response);
    notifyAll();
  }

  @Override
  boolean disconnected(MqException error) {
    inbox.clear();
    return error.isTransient() || error.isLostMembership();
  }

  @Override
  void advance() {
    // Nothing is left to send, and a stream that breaks leaves its group.
    if (isStopping && !isHandling) {
      abandonStream();
    }
    super.advance();
  }

  @Override
  void sendDue() {}

  @Override
  boolean isBusy() {
    return isHandling;
  }

  @Override
  boolean hasUnconfirmed() {
    return false;
  }

  @Override
  MqException unconfirmed() {
    return null;
  }

  @Override
  public String toString() {
    return "the processor of " + start.getGroup();
  }
}
