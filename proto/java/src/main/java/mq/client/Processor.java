package mq.client;

import io.grpc.Metadata;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import mq.v1.GroupOffsets;
import mq.v1.GroupServiceGrpc;
import mq.v1.ReceiveRequest;
import mq.v1.ReceiveResponse;
import mq.v1.ReceiveStart;

/** Processes exactly once: each offset is committed by the atomic call that stores its results. */
final class Processor extends Session<ReceiveRequest, ReceiveResponse> {
  private final MqClient client;
  private final ReceiveStart start;
  private final ConsumerBuilder.BatchHandler handler;
  private final Deque<ReceiveResponse> inbox = new ArrayDeque<>();
  private boolean isHandling;

  /** Halves when results are too large, and grows again while they fit. */
  private long countMax = Integer.MAX_VALUE;

  Processor(MqClient client, ReceiveStart start, ConsumerBuilder.BatchHandler handler) {
    super(client.brokers, GroupServiceGrpc.getReceiveMethod());
    this.client = client;
    this.start = start;
    this.handler = handler;
  }

  @Override
  synchronized void start() {
    super.start();
    opened.complete(null); // this kind of stream has no first notice
    startHandlerThread(
        "mq-processor",
        Lifetime.KEEPS_PROGRAM_ALIVE,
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
    List<Message> rest =
        response.getRecordsList().stream()
            .map(it -> Message.received(response.getTopicPartition(), it))
            .toList();
    try {
      do {
        rest = rest.subList(storeSome(rest, response.getCommit()), rest.size());
      } while (!rest.isEmpty() && !hasBegunStopping());
      return null;
    } catch (MqException error) {
      return error;
    } catch (Throwable error) {
      // Only the send hook throws anything else, and that needs a message.
      return MqException.handlerFailed(rest.get(0).position(), error);
    }
  }

  /** Returns how many leading messages were processed, or 0 if their results were too large. */
  private int storeSome(List<Message> rest, GroupOffsets commitOfAll) {
    int count = (int) Math.min(rest.size(), countMax);
    var commit = commitOfAll.toBuilder();
    if (count < rest.size()) {
      commit.getOffsetsBuilder(0).setNextOffset(rest.get(count).position().offset());
    }
    var call = new AtomicCall(client).commit(commit.build());
    if (count > 0) {
      addResults(call, rest.subList(0, count));
    }

    try {
      call.send();
      countMax = Math.min(countMax + countMax / 4 + 1, Integer.MAX_VALUE);
      return count;
    } catch (MqException error) {
      if (count == 0 || !error.mayConcernSize()) {
        throw error;
      }
      if (count == 1) {
        throw error.at(rest.get(0).position(), "the results were refused");
      }
      countMax = count / 2;
      // Only a new stream shows whether an earlier attempt has moved the offset.
      if (error.isOutcomeUnknown()) {
        throw MqException.unconfirmed(error.getMessage());
      }
      return 0;
    }
  }

  private void addResults(AtomicCall call, List<Message> messages) {
    HandlerThread thread = HandlerThread.current();
    HandlerSends sends;
    thread.beginHandler();
    try {
      handler.handle(messages).forEach(write -> call.write(write.topic(), write.message()));
    } catch (Throwable error) {
      throw MqException.handlerFailed(messages.get(0).position(), error);
    } finally {
      sends = thread.endHandler();
    }

    MqException lost = sends == null ? null : sends.outcome().join();
    if (lost != null) {
      throw MqException.handlerFailed(messages.get(0).position(), lost);
    }
  }

  private synchronized boolean hasBegunStopping() {
    return isStopping;
  }

  private void stored(MqException error) {
    isHandling = false;
    if (error == null) {
      if (isOpen && !isStopping) {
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
