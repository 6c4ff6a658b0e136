import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.common.message.MessageQueue;

/** How push consumers share queues, and where they start. */
final class Groups {
  static String broadcast(Clients clients, String name) throws Exception {
    var queues = clients.create(name);
    var first = broadcastMember(clients, name, "first");
    var second = broadcastMember(clients, name, "second");

    sendToEach(clients, queues, "m");
    return first.bodies(queues.size()) + " " + second.bodies(queues.size());
  }

  static String members(Clients clients, String name) throws Exception {
    var queues = clients.create(name);
    var first = member(clients, name, "first");
    final var firstInbox = Inbox.concurrent(first, name, message -> true);
    awaitQueues(first, name, queues.size());

    int half = queues.size() / 2;
    var second = member(clients, name, "second");
    final var secondInbox = Inbox.concurrent(second, name, message -> true);
    awaitQueues(first, name, half);
    awaitQueues(second, name, half);
    sendToEach(clients, queues, "a");
    final String shared = firstInbox.bodies(half) + " " + secondInbox.bodies(half);

    for (var queue : queues.subList(0, half)) {
      clients.awaitCommit(name, queue, 1);
    }
    first.shutdown();
    sendToEach(clients, queues, "b");
    return "shared=" + shared + " alone=" + secondInbox.bodies(half + queues.size());
  }

  static String resume(Clients clients, String name) throws Exception {
    var queue = clients.create(name).get(0);
    clients.send(queue, "a", "b");

    var consumer = clients.push(name);
    final var before = Inbox.orderly(consumer, name, message -> true).through("b");
    clients.awaitCommit(name, queue, 2);
    consumer.shutdown();

    clients.send(queue, "c", "d");
    var inbox = Inbox.orderly(clients.pushWithDefaultStart(name), name, message -> true);
    return "before=" + before + " after=" + inbox.through("d");
  }

  /** The default is the last offset, but RocketMQ starts a new group at 0 in a young queue. */
  static List<String> defaultStart(Clients clients, String name) throws Exception {
    var queues = clients.create(name);
    clients.send(queues.get(0), "old");

    var consumer = clients.pushWithDefaultStart(name);
    final var inbox = Inbox.concurrent(consumer, name, message -> true);
    awaitQueues(consumer, name, queues.size());

    clients.send(queues.get(0), "new");
    clients.awaitCommit(name, queues.get(0), 2);
    return inbox.bodies(1);
  }

  /** Members are sorted by their instance names when they divide the queues. */
  private static DefaultMQPushConsumer member(Clients clients, String group, String instance) {
    var consumer = clients.push(group);
    consumer.setInstanceName(group + "-" + instance);
    return consumer;
  }

  private static Inbox broadcastMember(Clients clients, String name, String instance)
      throws Exception {
    var consumer = member(clients, name, instance);
    // The enum has different packages in 4.x and 5.x, so it cannot be imported.
    var models = consumer.getMessageModel().getDeclaringClass();
    consumer.setMessageModel(Enum.valueOf(models, "BROADCASTING"));
    return Inbox.concurrent(consumer, name, message -> true);
  }

  private static void sendToEach(Clients clients, List<MessageQueue> queues, String prefix)
      throws Exception {
    for (int place = 0; place < queues.size(); place++) {
      clients.send(queues.get(place), prefix + place);
    }
  }

  @SuppressWarnings("deprecation") // 4.x has no other way to see a push consumer's queues.
  private static void awaitQueues(DefaultMQPushConsumer consumer, String topic, int count)
      throws Exception {
    var rebalance = consumer.getDefaultMQPushConsumerImpl().getRebalanceImpl();
    var held = rebalance.getProcessQueueTable().keySet();
    Wait.until(
        () -> "a member holds " + held,
        () -> held.stream().filter(queue -> queue.getTopic().equals(topic)).count() == count);
  }
}
