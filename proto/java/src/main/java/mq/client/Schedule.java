package mq.client;

import java.time.Duration;
import java.time.Instant;
import mq.v1.Record;
import mq.v1.ScheduleInfo;
import mq.v1.SetScheduleResponse;

/**
 * An immutable definition of a recurring schedule. The cluster appends its message to a topic
 * exactly once at each tick, with the headers mq-schedule and mq-schedule-time.
 */
public final class Schedule {
  final mq.v1.Schedule definition;

  private Schedule(mq.v1.Schedule definition) {
    this.definition = definition;
  }

  /**
   * Returns a builder, which needs either a cron expression or an interval. The name is unique in
   * the cluster. The topic must exist, and cannot be changed later.
   */
  public static Builder builder(String name, String topic) {
    return new Builder(mq.v1.Schedule.newBuilder().setName(name).setTopic(topic));
  }

  /** Returns the name. */
  public String name() {
    return definition.getName();
  }

  /** Returns the topic that gets the messages. */
  public String topic() {
    return definition.getTopic();
  }

  /** Returns the cron expression, or null. */
  public String cron() {
    return nullIfEmpty(definition.getCron());
  }

  /** Returns the IANA name of the time zone, or null if none is set. */
  public String zone() {
    return nullIfEmpty(definition.getZone());
  }

  /** Returns the interval, or null. */
  public Duration every() {
    return definition.getEveryMs() == 0 ? null : Duration.ofMillis(definition.getEveryMs());
  }

  /** Returns the message of each tick. */
  public Message message() {
    var record = Record.newBuilder().addAllHeaders(definition.getHeadersList());
    if (definition.hasKey()) {
      record.setKey(definition.getKey());
    }
    if (definition.hasValue()) {
      record.setValue(definition.getValue());
    }
    return Message.received(null, record.build());
  }

  /** Returns whether the ticks that pass during an outage are dropped. */
  public boolean skipsMissed() {
    return definition.getSkipMissed();
  }

  /** Returns whether a tick is skipped while the previous job is unfinished. */
  public boolean skipsIfUnfinished() {
    return definition.getSkipIfUnfinished();
  }

  @Override
  public String toString() {
    return "the schedule " + name();
  }

  private static String nullIfEmpty(String text) {
    return text.isEmpty() ? null : text;
  }

  /**
   * Says what {@link MqClient#setSchedule} has done. After a retry, the flags describe only the
   * last attempt.
   *
   * @param isCreated whether the name is new
   * @param isChanged whether the definition is new or differs
   * @param nextTime is null while the schedule is paused
   */
  public record Change(boolean isCreated, boolean isChanged, Instant nextTime) {
    static Change of(SetScheduleResponse response) {
      Instant nextTime = response.hasNextTime() ? Message.instantOf(response.getNextTime()) : null;
      return new Change(response.getCreated(), response.getChanged(), nextTime);
    }
  }

  /** A tick whose message was appended. */
  public record Run(Instant time, long offset) {}

  /**
   * A schedule with its state.
   *
   * @param schedule the definition
   * @param isMessageHidden whether the message is left out, because the caller may not read the
   *     topic
   * @param partition gets the messages
   * @param isPaused whether the schedule is paused
   * @param user the user whose permissions each tick needs, or null
   * @param lastRun is null if no tick is known to have fired
   * @param lastSkipTime the time of the latest tick if that was skipped for an unfinished job, or
   *     null
   * @param nextTime is null while the schedule is paused, and in the past if a tick is overdue
   * @param problem why the schedule cannot fire and what to do, or null
   */
  public record Info(
      Schedule schedule,
      boolean isMessageHidden,
      int partition,
      boolean isPaused,
      String user,
      Run lastRun,
      Instant lastSkipTime,
      Instant nextTime,
      String problem) {
    static Info of(ScheduleInfo listed) {
      var run = listed.getLastRun();
      return new Info(
          new Schedule(listed.getSchedule()),
          listed.getRecordHidden(),
          listed.getPartition(),
          listed.getPaused(),
          nullIfEmpty(listed.getUser()),
          listed.hasLastRun() ? new Run(Message.instantOf(run.getTime()), run.getOffset()) : null,
          listed.hasLastSkipTime() ? Message.instantOf(listed.getLastSkipTime()) : null,
          listed.hasNextTime() ? Message.instantOf(listed.getNextTime()) : null,
          nullIfEmpty(listed.getProblem()));
    }
  }

  /** Builds a schedule. */
  public static final class Builder {
    private final mq.v1.Schedule.Builder definition;

    private Builder(mq.v1.Schedule.Builder definition) {
      this.definition = definition;
    }

    /** Sets an expression of five fields, six with leading seconds, or a nickname. */
    public Builder cron(String expression) {
      definition.setCron(expression);
      return this;
    }

    /** Sets the time zone of the cron expression by its IANA name. The default is UTC. */
    public Builder zone(String zone) {
      definition.setZone(zone);
      return this;
    }

    /** Sets an interval of at least a second, in whole milliseconds. */
    public Builder every(Duration interval) {
      definition.setEveryMs(Arguments.exactMilliseconds("the interval", interval));
      return this;
    }

    /** Sets the key, value and headers of each tick's message. By default, it has none. */
    public Builder message(Message message) {
      Record record = message.record;
      if (message.chosenPartition != Message.ANY_PARTITION || record.hasTimestamp()) {
        throw new IllegalArgumentException(
            "the message has a partition or a timestamp; a schedule can set neither");
      }

      definition.clearKey().clearValue().clearHeaders().addAllHeaders(record.getHeadersList());
      if (record.hasKey()) {
        definition.setKey(record.getKey());
      }
      if (record.hasValue()) {
        definition.setValue(record.getValue());
      }
      return this;
    }

    /** Drops the ticks that pass during an outage. By default, the last of them fires. */
    public Builder skipMissed() {
      definition.setSkipMissed(true);
      return this;
    }

    /** Skips a tick while a queue of the topic has not finished the previous job. */
    public Builder skipIfUnfinished() {
      definition.setSkipIfUnfinished(true);
      return this;
    }

    /** Returns the schedule. */
    public Schedule build() {
      return new Schedule(definition.build());
    }
  }
}
