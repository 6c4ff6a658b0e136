import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyContext;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyContext;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;

/** One member of the concurrent group of a fault run, and one of its orderly group. */
final class FaultsConsumer {
  private static final int REFUSE_EVERY = 7;
  /** A queue gets a message every 800 ms. Two holders overlap only if handling takes a while. */
  private static final int HANDLING_MS = 160;

  private final String nameServers;
  private final String name;

  FaultsConsumer(String nameServers, String name) {
    this.nameServers = nameServers;
    this.name = name;
  }

  void run() throws Exception {
    var concurrent = member("concurrent", "plain", "delayed", "transaction");
    concurrent.registerMessageListener((MessageListenerConcurrently) this::takeConcurrent);
    concurrent.start();
    Faults.allowAll(concurrent, nameServers);

    var orderly = member("orderly", "ordered");
    orderly.registerMessageListener((MessageListenerOrderly) this::takeOrderly);
    orderly.start();
    Faults.allowAll(orderly, nameServers);
    Faults.print("ready");

    // There is no shutdown: it would unlock the queues while the listener is still in them.
    Faults.awaitEndOfInput();
  }

  private DefaultMQPushConsumer member(String group, String... kinds) throws Exception {
    var strategy = new AllocateMessageQueueAveragely();
    var consumer = new DefaultMQPushConsumer(Faults.PREFIX + group, Clients.hook(), strategy);
    Faults.beginAtFirst(consumer, nameServers);
    consumer.setInstanceName(name + "-" + group);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    for (String kind : kinds) {
      consumer.subscribe(Faults.PREFIX + kind, "*");
    }
    return consumer;
  }

  private ConsumeConcurrentlyStatus takeConcurrent(
      List<MessageExt> messages, ConsumeConcurrentlyContext context) {
    var message = messages.get(0);
    if (FaultsProducer.number(message) % REFUSE_EVERY == 0 && message.getReconsumeTimes() == 0) {
      print("refused", message);
      context.setDelayLevelWhenNextConsume(1);
      return ConsumeConcurrentlyStatus.RECONSUME_LATER;
    }

    print("got", message);
    return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
  }

  private ConsumeOrderlyStatus takeOrderly(
      List<MessageExt> messages, ConsumeOrderlyContext context) {
    var message = messages.get(0);
    long number = FaultsProducer.number(message);
    var queue = context.getMessageQueue();
    String queueName = queue.getBrokerName() + ":" + queue.getQueueId();

    Faults.print("begin", queueName, number);
    try {
      Thread.sleep(HANDLING_MS);
    } catch (InterruptedException shutdown) {
      Thread.currentThread().interrupt();
    }
    print("got", message);
    Faults.print("end", queueName, number);
    return ConsumeOrderlyStatus.SUCCESS;
  }

  private static void print(String event, MessageExt message) {
    String kind = message.getTopic().substring(Faults.PREFIX.length());
    Faults.print(event, kind, Clients.body(message), message.getReconsumeTimes());
  }
}
