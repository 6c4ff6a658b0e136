package mq.client;

import java.util.List;
import java.util.Objects;

/** Gives failed jobs their reasons, and sends a consumer's dead letters as a broker would. */
final class DeadLetters {
  /** The number of characters of a reason that a dead letter keeps. */
  private static final int REASON_LENGTH_MAX = 200;

  /** These headers would delay a dead letter, let it expire, or hide it from readers. */
  private static final List<String> REMOVED_HEADERS =
      List.of("mq-deliver-at", "mq-ttl-ms", "mq-copy-of", "mq-appended-at", "mq-dead-path");

  private DeadLetters() {}

  static String reason(Throwable error) {
    String text = Objects.requireNonNullElseGet(error.getMessage(), error::toString);
    int length = Math.min(text.codePointCount(0, text.length()), REASON_LENGTH_MAX);
    return text.substring(0, text.offsetByCodePoints(0, length));
  }

  /** Blocks until the dead letter is durable. */
  static void send(MqClient client, String topic, Incoming failed, Throwable error) {
    Message original = failed.message();
    Message.Builder copy = original.toBuilder();
    REMOVED_HEADERS.forEach(copy::removeHeader);
    final Message plain = copy.build();

    Position origin = original.position();
    set(copy, "mq-dead-origin", origin.topic() + "/" + origin.partition() + "@" + origin.offset());
    set(copy, "mq-dead-group", failed.group());
    set(copy, "mq-dead-cause", "rejected");
    set(copy, "mq-dead-reason", reason(error));
    set(copy, "mq-dead-ttl-ms", original.header("mq-ttl-ms"));
    set(copy, "mq-dead-deliver-at", original.header("mq-deliver-at"));

    try {
      Subscription.await(client.send(topic, copy.build()));
    } catch (MqException refusal) {
      if (!refusal.is("BATCH_TOO_LARGE")) {
        throw refusal;
      }
      // A record near the size limit has no room for the added headers.
      Subscription.await(client.send(topic, plain));
    }
  }

  private static void set(Message.Builder copy, String key, String value) {
    copy.removeHeader(key);
    if (value != null && !value.isEmpty()) {
      copy.header(key, value);
    }
  }
}
