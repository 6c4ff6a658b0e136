import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Predicate;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.common.message.MessageExt;

/** What a push consumer has been given, in order, without the seed of its topic. */
final class Inbox {
  /** Copies the fields that the client changes when the listener fails. */
  static final class Delivery {
    final MessageExt message;
    final String body;
    final String topic;
    final int reconsumeTimes;
    final long arrivalMs = System.currentTimeMillis();

    Delivery(MessageExt message) {
      this.message = message;
      body = Clients.body(message);
      topic = message.getTopic();
      reconsumeTimes = message.getReconsumeTimes();
    }

    @Override
    public String toString() {
      return String.format("%.20s#%d", body, reconsumeTimes);
    }
  }

  private final List<Delivery> deliveries = new CopyOnWriteArrayList<>();
  private final Predicate<MessageExt> succeeds;

  private Inbox(Predicate<MessageExt> succeeds) {
    this.succeeds = succeeds;
  }

  static Inbox concurrent(
      DefaultMQPushConsumer consumer, String topic, Predicate<MessageExt> succeeds)
      throws MQClientException {
    consumer.subscribe(topic, "*");
    return new Inbox(succeeds).startConcurrent(consumer);
  }

  static Inbox filtered(DefaultMQPushConsumer consumer, String topic, MessageSelector filter)
      throws MQClientException {
    consumer.subscribe(topic, filter);
    return new Inbox(message -> true).startOrderly(consumer);
  }

  static Inbox orderly(DefaultMQPushConsumer consumer, String topic, Predicate<MessageExt> succeeds)
      throws MQClientException {
    consumer.subscribe(topic, "*");
    return new Inbox(succeeds).startOrderly(consumer);
  }

  /** Waits for at least so many deliveries, and returns all. */
  List<Delivery> await(int count) throws Exception {
    Wait.until(() -> "got only " + deliveries, () -> deliveries.size() >= count);
    return List.copyOf(deliveries);
  }

  /** Waits for at least so many deliveries, and returns all bodies, sorted. */
  List<String> bodies(int count) throws Exception {
    return await(count).stream().map(delivery -> delivery.body).sorted().toList();
  }

  /** Waits for a body, and returns all bodies in the order of their arrival. */
  List<String> through(String last) throws Exception {
    Wait.until(() -> "got only " + deliveries, () -> bodies(0).contains(last));
    return deliveries.stream().map(delivery -> delivery.body).toList();
  }

  private Inbox startConcurrent(DefaultMQPushConsumer consumer) throws MQClientException {
    MessageListenerConcurrently listener = (messages, context) -> take(messages.get(0))
        ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS
        : ConsumeConcurrentlyStatus.RECONSUME_LATER;
    consumer.registerMessageListener(listener);
    consumer.start();
    return this;
  }

  private Inbox startOrderly(DefaultMQPushConsumer consumer) throws MQClientException {
    MessageListenerOrderly listener = (messages, context) -> take(messages.get(0))
        ? ConsumeOrderlyStatus.SUCCESS
        : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT;
    consumer.registerMessageListener(listener);
    consumer.start();
    return this;
  }

  private boolean take(MessageExt message) {
    var delivery = new Delivery(message);
    if (delivery.body.equals(Clients.SEED)) {
      return true;
    }
    deliveries.add(delivery);
    return succeeds.test(message);
  }
}
