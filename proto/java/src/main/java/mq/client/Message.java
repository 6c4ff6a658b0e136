package mq.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.Timestamp;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import mq.v1.Record;
import mq.v1.TopicPartition;

/**
 * An immutable record. One that was received can be sent again as it is, and then goes to the
 * partition of its key.
 */
public final class Message {
  /** Lets the key choose. */
  static final int ANY_PARTITION = -1;

  final Record record;
  final int chosenPartition;
  private final TopicPartition origin;

  /** An attribute of a message. The value may be null. */
  public record Header(String key, byte[] value) {}

  private Message(Record record, int chosenPartition, TopicPartition origin) {
    this.record = record;
    this.chosenPartition = chosenPartition;
    this.origin = origin;
  }

  static Message received(TopicPartition origin, Record record) {
    return new Message(record, ANY_PARTITION, origin);
  }

  /** Returns a message with only a value, which is stored as UTF-8. */
  public static Message of(String value) {
    return builder().value(value).build();
  }

  /** Returns a message with only a value. */
  public static Message of(byte[] value) {
    return builder().value(value).build();
  }

  /** Returns a builder whose key and value are null. */
  public static Builder builder() {
    return new Builder(Record.newBuilder(), ANY_PARTITION);
  }

  /** Returns a builder with the contents of this message. */
  public Builder toBuilder() {
    return new Builder(record.toBuilder(), chosenPartition);
  }

  /** Returns a copy of the key, or null. */
  public byte[] key() {
    return record.hasKey() ? record.getKey().toByteArray() : null;
  }

  /** Returns a copy of the value, or null for a tombstone. */
  public byte[] value() {
    return record.hasValue() ? record.getValue().toByteArray() : null;
  }

  /** Returns the value decoded from UTF-8, or null. */
  public String text() {
    return record.hasValue() ? record.getValue().toStringUtf8() : null;
  }

  /** Returns the headers in their order. Keys may repeat. */
  public List<Header> headers() {
    return record.getHeadersList().stream()
        .map(it -> new Header(it.getKey(), it.hasValue() ? it.getValue().toByteArray() : null))
        .toList();
  }

  /** Returns the value of the last header with this key, decoded from UTF-8, or null. */
  public String header(String key) {
    for (int index = record.getHeadersCount() - 1; index >= 0; index--) {
      var header = record.getHeaders(index);
      if (header.getKey().equals(key)) {
        return header.hasValue() ? header.getValue().toStringUtf8() : null;
      }
    }
    return null;
  }

  /** Returns the timestamp, or null if the broker has yet to set it. */
  public Instant timestamp() {
    return record.hasTimestamp() ? instantOf(record.getTimestamp()) : null;
  }

  /** Returns where a received message is stored, or null for any other. */
  public Position position() {
    return origin == null
        ? null
        : new Position(origin.getTopic(), origin.getPartition(), record.getOffset());
  }

  @Override
  public String toString() {
    return origin == null
        ? "a message of " + record.getValue().size() + " bytes"
        : "the message at " + position();
  }

  /** True if both received messages are deliveries of one record. */
  boolean isSameRecord(Message other) {
    return record.getOffset() == other.record.getOffset() && origin.equals(other.origin);
  }

  static Instant instantOf(Timestamp time) {
    return Instant.ofEpochSecond(time.getSeconds(), time.getNanos());
  }

  static Timestamp timestampOf(Instant time) {
    return Timestamp.newBuilder()
        .setSeconds(time.getEpochSecond())
        .setNanos(time.getNano())
        .build();
  }

  /**
   * Builds a message. Arrays are copied, and strings are stored as UTF-8. Null differs from an
   * empty key or value.
   */
  public static final class Builder {
    private final Record.Builder record;
    private int partition;

    private Builder(Record.Builder record, int partition) {
      this.record = record;
      this.partition = partition;
    }

    /** Sets the key, which chooses the partition. */
    public Builder key(byte[] key) {
      if (key == null) {
        record.clearKey();
      } else {
        record.setKey(ByteString.copyFrom(key));
      }
      return this;
    }

    /** Sets the key, which chooses the partition. */
    public Builder key(String key) {
      return key(utf8(key));
    }

    /** Sets the value. */
    public Builder value(byte[] value) {
      if (value == null) {
        record.clearValue();
      } else {
        record.setValue(ByteString.copyFrom(value));
      }
      return this;
    }

    /** Sets the value. */
    public Builder value(String value) {
      return value(utf8(value));
    }

    /** Adds a header. */
    public Builder header(String key, byte[] value) {
      var header = mq.v1.Header.newBuilder().setKey(key);
      record.addHeaders(value == null ? header : header.setValue(ByteString.copyFrom(value)));
      return this;
    }

    /** Adds a header. */
    public Builder header(String key, String value) {
      return header(key, utf8(value));
    }

    /** Sets the timestamp, which is stored in milliseconds. The default is the broker's time. */
    public Builder timestamp(Instant timestamp) {
      record.setTimestamp(timestampOf(timestamp));
      return this;
    }

    /** Chooses the partition, instead of the key. */
    public Builder partition(int partition) {
      this.partition = (int) Arguments.atLeast("the partition", partition, 0);
      return this;
    }

    /** Keeps queues from delivering the message until this time has passed, counted from now. */
    public Builder delay(Duration delay) {
      return replaceHeader(
          "mq-deliver-at",
          System.currentTimeMillis() + Arguments.atLeast("the delay in ms", delay.toMillis(), 0));
    }

    /** Makes the message expire in a queue if no worker has received it in time. */
    public Builder ttl(Duration ttl) {
      return replaceHeader("mq-ttl-ms", Arguments.atLeast("the TTL in ms", ttl.toMillis(), 0));
    }

    /**
     * Makes queues with the config priority.max deliver the message before those with a lower
     * priority.
     */
    public Builder priority(int priority) {
      return replaceHeader("mq-priority", Arguments.atLeast("the priority", priority, 0));
    }

    /** Returns the message. */
    public Message build() {
      return new Message(record.build(), partition, null);
    }

    Builder removeHeader(String key) {
      var others = record.getHeadersList().stream().filter(it -> !it.getKey().equals(key)).toList();
      record.clearHeaders().addAllHeaders(others);
      return this;
    }

    private Builder replaceHeader(String key, long number) {
      return removeHeader(key).header(key, Long.toString(number));
    }

    private static byte[] utf8(String text) {
      return text == null ? null : text.getBytes(StandardCharsets.UTF_8);
    }
  }
}
