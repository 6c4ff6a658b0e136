import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListSet;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageClientIDSetter;
import org.apache.rocketmq.common.message.MessageExt;

/** A transactional producer. A message's body names its outcome; a "late" one awaits a check. */
final class Transactions implements TransactionListener {
  private final Set<String> checked = new ConcurrentSkipListSet<>();
  private final Map<String, String> idsByBody = new ConcurrentHashMap<>();
  private final TransactionMQProducer producer;
  private final String topic;

  private Transactions(Clients clients, String topic, String group) throws Exception {
    this.topic = topic;
    producer = clients.configure(new TransactionMQProducer(group, Clients.hook()));
    producer.setTransactionListener(this);
    producer.start();
  }

  static String outcomes(Clients clients, String name) throws Exception {
    final var queues = clients.create(name);
    final var inbox = Inbox.orderly(clients.push(name), name, message -> true);

    var sender = new Transactions(clients, name, name);
    for (String body : List.of("rollback", "commit", "late-rollback", "late-commit")) {
      sender.send(body);
    }
    Wait.until(() -> "checked only " + sender.checked, () -> sender.checked.size() >= 2);
    inbox.through("commit");
    inbox.through("late-commit");

    // A message that was appended in spite of its rollback arrives before these.
    for (var queue : queues) {
      String marker = "end of " + queue;
      clients.send(queue, marker);
      inbox.through(marker);
    }
    var got = inbox.bodies(0).stream().filter(body -> !body.startsWith("end of")).toList();
    return "checked=" + sender.checked + " got=" + got;
  }

  static String twoGroups(Clients clients, String name) throws Exception {
    clients.create(name);
    var first = new Transactions(clients, name, name + "-first");
    first.send("late-first-commit");
    var second = new Transactions(clients, name, name + "-second");
    second.send("late-second-commit");

    var got = clients.consume(name).bodies(2);
    return "first=" + first.checked + " second=" + second.checked + " got=" + got;
  }

  @Override
  public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
    String body = Clients.body(message);
    return body.startsWith("late") ? LocalTransactionState.UNKNOW : outcome(body);
  }

  @Override
  public LocalTransactionState checkLocalTransaction(MessageExt message) {
    String body = Clients.body(message);
    // Under load the others may be checked too, before their outcome arrives.
    if (body.startsWith("late")) {
      boolean isSameId = idsByBody.get(body).equals(message.getTransactionId());
      checked.add(body + " in " + message.getTopic() + (isSameId ? "" : " with another id"));
    }
    return outcome(body);
  }

  private void send(String body) throws Exception {
    var message = Clients.message(topic, body);
    MessageClientIDSetter.setUniqID(message);
    idsByBody.put(body, MessageClientIDSetter.getUniqID(message));
    producer.sendMessageInTransaction(message, null);
  }

  private static LocalTransactionState outcome(String body) {
    return body.endsWith("commit")
        ? LocalTransactionState.COMMIT_MESSAGE
        : LocalTransactionState.ROLLBACK_MESSAGE;
  }
}
