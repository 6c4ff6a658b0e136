package mq.client;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.function.IntSupplier;

/** Runs a consumer's handlers for some messages of a partition, and finds how many are finished. */
final class BatchRun {
  private final ConsumerBuilder.Handlers handlers;
  private final HandlerThread thread = HandlerThread.current();

  /** The sends of the handlers so far, in their order. */
  private final Map<HandlerSends, Sender> sends = new LinkedHashMap<>();

  /**
   * The number of leading messages that may be committed, once {@link #awaitSends} has returned.
   */
  int finishedCount;

  /** Set if the first unfinished message is to be handled again. */
  Recovery retry;

  /** Set if the consumer must end. */
  MqException failure;

  private record Sender(int index, Message message) {}

  BatchRun(ConsumerBuilder.Handlers handlers) {
    this.handlers = handlers;
  }

  /** Handles the next message, and returns whether it is finished. */
  boolean handle(Message message, IntSupplier countFailure) {
    Throwable error = callHandler(message);
    // A message is not given up while an earlier failure may still make the group repeat it.
    if (error != null && !(awaitSends() && recover(message, error, countFailure.getAsInt()))) {
      return false;
    }
    finishedCount++;
    return true;
  }

  /** Returns false if a send has failed unhandled, which makes its message unfinished again. */
  boolean awaitSends() {
    for (var entry : sends.entrySet()) {
      MqException lost = entry.getKey().outcome().join();
      if (lost != null) {
        finishedCount = entry.getValue().index;
        failure = lost.at(entry.getValue().message.position(), "a send of the handler failed");
        sends.clear();
        return false;
      }
    }
    sends.clear();
    return true;
  }

  private Throwable callHandler(Message message) {
    thread.beginHandler();
    try {
      HandlerHook hook = handlers.client().handlerHook;
      if (hook == null) {
        handlers.handler().handle(message);
      } else {
        hook.around(incoming(message), () -> handlers.handler().handle(message));
      }
      return null;
    } catch (Throwable error) {
      return error;
    } finally {
      endHandler(message);
    }
  }

  /** Returns whether the message is finished in spite of its error. */
  private boolean recover(Message message, Throwable error, int failuresCount) {
    try {
      Recovery recovery = choose(message, error, failuresCount);
      switch (recovery.action) {
        case RETRY -> retry = recovery;
        case STOP -> failure = MqException.handlerFailed(message.position(), error);
        case DEAD_LETTER ->
            DeadLetters.send(handlers.client(), recovery.topic, incoming(message), error);
        default -> Brokers.LOG.debug("skipping {}", message, error);
      }
    } catch (MqException refusal) {
      failure = refusal.at(message.position(), "the recovery from " + error + " failed");
      failure.addSuppressed(error);
    } catch (Throwable thrown) {
      failure = MqException.handlerFailed(message.position(), thrown);
      failure.addSuppressed(error);
    }
    return retry == null && failure == null;
  }

  private Recovery choose(Message message, Throwable error, int failuresCount) throws Exception {
    thread.beginHandler();
    try {
      Recovery recovery = handlers.errorHandler().recover(message, error, failuresCount);
      return Objects.requireNonNull(recovery, "the error handler has returned null");
    } finally {
      endHandler(message);
    }
  }

  private void endHandler(Message message) {
    HandlerSends made = thread.endHandler();
    if (made != null) {
      sends.put(made, new Sender(finishedCount, message));
    }
  }

  private Incoming incoming(Message message) {
    return new Incoming(handlers.group(), message, null);
  }
}
