import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.stream.Collectors;
import mq.client.Message;
import mq.client.MqClient;
import mq.client.MqException;
import mq.client.Schedule;

/** The command "schedules" of the Java driver. */
record Schedules(MqClient client, String topic) {
  private static final Message TICK =
      Message.builder().key("k").value("tick").header("origin", "driver").build();

  void run() {
    new BufferedReader(new InputStreamReader(System.in)).lines().forEach(this::reply);
  }

  private void reply(String line) {
    try {
      Driver.say(perform(line.split(" ", 4)));
    } catch (MqException error) {
      Driver.say("error", error.reason());
    } catch (IllegalArgumentException error) {
      Driver.say("error", "INVALID_REQUEST");
    }
  }

  private String perform(String[] words) {
    return switch (words[0]) {
      case "cron" ->
          set(Schedule.builder(words[1], topic).zone(words[2]).cron(words[3]).skipMissed());
      case "every" -> {
        var interval = Duration.ofNanos(Math.round(Double.parseDouble(words[2]) * 1e6));
        yield set(Schedule.builder(words[1], topic).every(interval).skipIfUnfinished());
      }
      case "list" ->
          client.listSchedules(topic).stream()
              .map(Schedules::describe)
              .collect(Collectors.joining(", "));
      case "pause" -> {
        client.pauseSchedule(words[1]);
        yield "ok";
      }
      case "resume" -> {
        client.resumeSchedule(words[1]);
        yield "ok";
      }
      case "run" -> {
        var position = client.runSchedule(words[1]);
        yield position.topic() + " " + position.partition() + " " + position.offset();
      }
      case "delete" -> String.valueOf(client.deleteSchedule(words[1]));
      default -> throw new IllegalStateException("unknown step " + words[0]);
    };
  }

  private String set(Schedule.Builder schedule) {
    var change = client.setSchedule(schedule.message(TICK).build());
    return change.isCreated() + " " + change.isChanged() + " " + epochMs(change.nextTime());
  }

  private static String describe(Schedule.Info info) {
    Schedule schedule = info.schedule();
    long everyMs = schedule.every() == null ? 0 : schedule.every().toMillis();
    var last = info.lastRun() == null ? new Schedule.Run(null, 0) : info.lastRun();
    return "%s %s %s %s %s %s %s"
        .formatted(
            schedule.name(),
            info.isPaused(),
            everyMs,
            schedule.message().text(),
            epochMs(info.nextTime()),
            epochMs(last.time()),
            last.offset());
  }

  private static long epochMs(Instant time) {
    return time == null ? 0 : time.toEpochMilli();
  }
}
