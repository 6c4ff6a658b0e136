import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;

/** The LitePull consumer. */
@SuppressWarnings("deprecation") // 4.x has no replacement for commitSync, minOffset and maxOffset.
final class Pulls {
  static String subscribeAndCommit(Clients clients, String name) throws Exception {
    var queue = clients.create(name).get(0);
    clients.send(queue, "a", "b");

    var first = subscribe(clients, name);
    final var before = pollThrough(first, "b");
    first.commitSync();
    clients.awaitCommit(name, queue, 2);
    first.shutdown();

    clients.send(queue, "c");
    var second = subscribe(clients, name);
    return "before=" + before
        + " after=" + pollThrough(second, "c")
        + " committed=" + second.committed(queue);
  }

  static String assignAndSeek(Clients clients, String name) throws Exception {
    var queues = clients.create(name);
    var queue = queues.get(0);
    clients.send(queues.get(1), "elsewhere");
    clients.send(queue, "a", "b", "c");

    var consumer = clients.litePull(name);
    consumer.setAutoCommit(false);
    consumer.start();
    consumer.assign(List.of(queue));
    var assigned = pollThrough(consumer, "c");

    consumer.seek(queue, 1);
    return "assigned=" + assigned + " after-seek=" + pollThrough(consumer, "c");
  }

  static String offsets(Clients clients, String name) throws Exception {
    var queues = clients.create(name);
    var queue = queues.get(0);
    clients.send(queue, "a", "b");
    long betweenMs = System.currentTimeMillis() + 1;
    Wait.until(() -> "the clock stands still", () -> System.currentTimeMillis() > betweenMs);
    clients.send(queue, "c", "d");

    // RocketMQ indexes a message after it has answered the send.
    Wait.until(() -> "the end is not 4", () -> clients.producer.maxOffset(queue) == 4);
    var consumer = clients.litePull(name);
    consumer.start();
    return "start=" + clients.producer.minOffset(queue)
        + " past=" + consumer.offsetForTimestamp(queue, 1L)
        + " between=" + consumer.offsetForTimestamp(queue, betweenMs)
        + " future=" + consumer.offsetForTimestamp(queue, betweenMs + TimeUnit.DAYS.toMillis(1))
        + " empty=" + consumer.offsetForTimestamp(queues.get(1), betweenMs);
  }

  private static DefaultLitePullConsumer subscribe(Clients clients, String name) throws Exception {
    var consumer = clients.litePull(name);
    consumer.setAutoCommit(false);
    consumer.subscribe(name, "*");
    consumer.start();
    return consumer;
  }

  private static List<String> pollThrough(DefaultLitePullConsumer consumer, String last)
      throws Exception {
    List<String> bodies = new ArrayList<>();
    Wait.until(() -> "got only " + bodies, () -> {
      consumer.poll().forEach(message -> bodies.add(Clients.body(message)));
      return bodies.contains(last);
    });
    bodies.remove(Clients.SEED);
    return bodies;
  }
}
