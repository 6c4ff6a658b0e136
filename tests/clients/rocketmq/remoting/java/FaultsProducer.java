import java.util.List;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.MessageQueueSelector;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Sends each kind of message from a thread of its own. A body is "NUMBER DUE_MS".
 *
 * <p>A line of input stops the sends. Check-backs are still answered until the input closes.
 */
final class FaultsProducer implements TransactionListener {
  private static final int INTERVAL_MS = 200;
  /** The delay of level 2. */
  private static final int DELAY_MS = 5000;
  private static final int ROLLBACK_EVERY = 3;
  private static final int CHECK_BACK_EVERY = 5;

  private interface Send {
    SendResult run(String topic, long number) throws Exception;
  }

  private final String nameServers;
  private final TransactionMQProducer producer;
  private volatile boolean isStopping;

  FaultsProducer(String nameServers) {
    this.nameServers = nameServers;
    producer = new TransactionMQProducer(Faults.PREFIX + "producer", Clients.hook());
    Faults.beginAtFirst(producer, nameServers);
    producer.setTransactionListener(this);
  }

  void run(long firstNumber) throws Exception {
    producer.start();
    producer.fetchPublishMessageQueues(Faults.PREFIX + "plain");
    Faults.allowAll(producer, nameServers);
    Faults.print("ready");

    var threads = List.of(
        new Thread(() -> repeat("plain", this::plain, firstNumber)),
        new Thread(() -> repeat("ordered", this::ordered, firstNumber)),
        new Thread(() -> repeat("delayed", this::delayed, firstNumber)),
        new Thread(() -> repeat("transaction", this::transaction, firstNumber)));
    threads.forEach(Thread::start);

    System.in.read();
    isStopping = true;
    for (var thread : threads) {
      thread.join();
    }
    Faults.print("stopped");

    Faults.awaitEndOfInput();
    producer.shutdown();
  }

  @Override
  public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
    long number = number(message);
    return number % CHECK_BACK_EVERY == 0 ? LocalTransactionState.UNKNOW : outcome(number);
  }

  @Override
  public LocalTransactionState checkLocalTransaction(MessageExt message) {
    Faults.print("checked", number(message));
    return outcome(number(message));
  }

  static long number(Message message) {
    return Long.parseLong(Clients.body(message).split(" ")[0]);
  }

  private static LocalTransactionState outcome(long number) {
    return number % ROLLBACK_EVERY == 0
        ? LocalTransactionState.ROLLBACK_MESSAGE
        : LocalTransactionState.COMMIT_MESSAGE;
  }

  private void repeat(String kind, Send send, long firstNumber) {
    for (long number = firstNumber; !isStopping; number++) {
      try {
        Thread.sleep(INTERVAL_MS);
        var status = send.run(Faults.PREFIX + kind, number).getSendStatus();
        Faults.print(status == SendStatus.SEND_OK ? "acked" : "failed", kind, number);
      } catch (Exception failure) {
        Faults.print("failed", kind, number);
      }
    }
  }

  private SendResult plain(String topic, long number) throws Exception {
    return producer.send(message(topic, number, 0));
  }

  private SendResult ordered(String topic, long number) throws Exception {
    MessageQueueSelector byNumber = (all, message, none) -> all.get((int) (number % all.size()));
    return producer.send(message(topic, number, 0), byNumber, null);
  }

  private SendResult delayed(String topic, long number) throws Exception {
    long dueMs = System.currentTimeMillis() + DELAY_MS;
    var message = message(topic, number, dueMs);
    if (number % 2 == 0) {
      message.setDelayTimeLevel(2);
    } else {
      message.getProperties().put("TIMER_DELIVER_MS", Long.toString(dueMs));
    }
    return producer.send(message);
  }

  private SendResult transaction(String topic, long number) throws Exception {
    return producer.sendMessageInTransaction(message(topic, number, 0), null);
  }

  private static Message message(String topic, long number, long dueMs) {
    return Clients.message(topic, number + " " + dueMs);
  }
}
