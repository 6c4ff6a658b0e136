package mq.client;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.function.BiConsumer;

/** A message that is about to be sent, as the send hook sees it. */
public final class Outgoing {
  private final String topic;
  private final List<BiConsumer<Position, Throwable>> callbacks = new ArrayList<>(1);
  private Message message;

  Outgoing(String topic, Message message) {
    this.topic = topic;
    this.message = message;
  }

  /** Returns the destination. */
  public String topic() {
    return topic;
  }

  /** Returns the message, with the headers that were set so far. */
  public Message message() {
    return message;
  }

  /** Sets a header in place of those with the same key. The sender's message is not changed. */
  public void setHeader(String key, String value) {
    message = message.toBuilder().removeHeader(key).header(key, value).build();
  }

  /**
   * Adds a callback that gets either the position or the error, and should not block. The sender
   * remains responsible for the error.
   */
  public void whenComplete(BiConsumer<Position, Throwable> callback) {
    callbacks.add(Objects.requireNonNull(callback));
  }

  void show(SendHook hook) {
    try {
      hook.beforeSend(this);
    } catch (RuntimeException error) {
      finish(null, error);
      throw error;
    }
  }

  void finish(Position position, Throwable error) {
    for (var callback : callbacks) {
      try {
        callback.accept(position, error);
      } catch (Throwable thrown) {
        Brokers.LOG.warn("the send hook has failed for a message to {}", topic, thrown);
      }
    }
  }

  /** Shows the messages of a blocking call to a hook, which may be null, and makes the call. */
  static Stored around(SendHook hook, List<Write> writes, Call call) {
    if (hook == null) {
      return call.send(writes);
    }

    List<Outgoing> shown = new ArrayList<>();
    Stored stored;
    try {
      for (Write write : writes) {
        var outgoing = new Outgoing(write.topic(), write.message());
        outgoing.show(hook);
        shown.add(outgoing);
      }
      stored = call.send(shown.stream().map(it -> new Write(it.topic, it.message)).toList());
    } catch (RuntimeException error) {
      shown.forEach(it -> it.finish(null, error));
      throw error;
    }

    for (int index = 0; index < shown.size(); index++) {
      shown.get(index).finish(stored.positions().get(index), null);
    }
    return stored;
  }

  interface Call {
    Stored send(List<Write> writes);
  }
}
