import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQPushConsumerLifecycleListener;

/** A listener that keeps its deliveries. It fails the first delivery of the body "poison". */
abstract class Inbox
    implements RocketMQListener<MessageExt>, RocketMQPushConsumerLifecycleListener {
  /** The body of the message that creates a topic. */
  static final String SEED = "seed";
  static final int WAIT_SECONDS_MAX = 120;

  /** The label is made on arrival, since the client changes the count when the listener fails. */
  static final class Delivery {
    final MessageExt message;
    final String body;
    final String label;
    final long arrivalMs = System.currentTimeMillis();

    Delivery(MessageExt message) {
      this.message = message;
      body = new String(message.getBody(), StandardCharsets.UTF_8);
      label = body + "#" + message.getReconsumeTimes();
    }
  }

  private final BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();

  /** Starts at the first offset, so that it misses no message that is sent while it joins. */
  @Override
  public void prepareStart(DefaultMQPushConsumer consumer) {
    ClientSettings.configure(consumer);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
  }

  @Override
  public void onMessage(MessageExt message) {
    var delivery = new Delivery(message);
    if (!delivery.body.equals(SEED)) {
      deliveries.add(delivery);
    }
    if (delivery.label.equals("poison#0")) {
      throw new IllegalStateException("this message is meant to fail once");
    }
  }

  Delivery next() throws Exception {
    var delivery = deliveries.poll(WAIT_SECONDS_MAX, TimeUnit.SECONDS);
    if (delivery == null) {
      throw new TimeoutException("no more messages");
    }
    return delivery;
  }

  List<String> inOrder(int count) throws Exception {
    List<String> labels = new ArrayList<>();
    while (labels.size() < count) {
      labels.add(next().label);
    }
    return labels;
  }

  List<String> sorted(int count) throws Exception {
    return inOrder(count).stream().sorted().toList();
  }
}
