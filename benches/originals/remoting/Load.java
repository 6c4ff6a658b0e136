import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/**
 * For each line "ADDRESS COUNT" of its input, sends so many messages to a push consumer. Prints the
 * messages a second, and the median microseconds until the receipt and until the delivery. ADDRESS
 * is that of a name server.
 */
final class Load {
  private static final String NAME = "bench-remoting";
  private static final int IN_FLIGHT = 256;
  private static final int TIMEOUT_MS = 30_000;

  private final DefaultMQProducer producer = new DefaultMQProducer(NAME);
  private final Semaphore delivered = new Semaphore(0);
  private volatile AtomicLongArray deliveryNanos = new AtomicLongArray(0);
  private volatile long begun = Long.MAX_VALUE;

  private Load(String address) throws Exception {
    configure(producer, address);
    producer.setSendMsgTimeout(TIMEOUT_MS);
    producer.start();
    createTopic();

    DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(NAME);
    configure(consumer, address);
    consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    // A task for each message, on twenty threads, would take processors from the broker.
    consumer.setConsumeMessageBatchMaxSize(consumer.getPullBatchSize());
    consumer.setConsumeThreadMin(1);
    consumer.setConsumeThreadMax(1);
    consumer.subscribe(NAME, "*");
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      messages.forEach(this::take);
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    consumer.start();

    // The consumer joins in the background, which must not count in the first round.
    round(IN_FLIGHT);
  }

  public static void main(String[] arguments) {
    Map<String, Load> loads = new HashMap<>();
    try (Scanner input = new Scanner(System.in)) {
      while (input.hasNext()) {
        String address = input.next();
        if (!loads.containsKey(address)) {
          loads.put(address, new Load(address));
        }
        System.out.println(loads.get(address).round(input.nextInt()));
      }
    } catch (Exception failure) {
      failure.printStackTrace();
    }
    Runtime.getRuntime().halt(0);
  }

  /** Without a name server, a client would ask a public host for one. */
  private static void configure(ClientConfig client, String address) {
    client.setNamesrvAddr(address);
    client.setClientIP("127.0.0.1");
  }

  /** Sends a message that belongs to no round, and waits until the topic has a route. */
  private void createTopic() throws Exception {
    byte[] body = ByteBuffer.allocate(Long.BYTES).putLong(Long.MIN_VALUE).array();
    producer.send(new Message(NAME, body));

    for (int waitedMs = 0; waitedMs < TIMEOUT_MS; waitedMs += 100) {
      try {
        producer.fetchPublishMessageQueues(NAME);
        return;
      } catch (MQClientException noRoute) {
        Thread.sleep(100);
      }
    }
    throw new IllegalStateException("the name server has no route for " + NAME);
  }

  /** A message counts once, and only in its own round. */
  private void take(Message message) {
    ByteBuffer body = ByteBuffer.wrap(message.getBody());
    long sent = body.getLong();
    if (sent >= begun && deliveryNanos.compareAndSet(body.getInt(), 0, System.nanoTime() - sent)) {
      delivered.release();
    }
  }

  private String round(int count) throws Exception {
    byte[] body = new byte[1024];
    ThreadLocalRandom.current().nextBytes(body);
    Semaphore room = new Semaphore(IN_FLIGHT);
    long[] receiptNanos = new long[count];
    deliveryNanos = new AtomicLongArray(count);
    begun = System.nanoTime();
    for (int next = 0; next < count; next++) {
      await(room, 1);
      int number = next;
      long sent = System.nanoTime();
      ByteBuffer.wrap(body).putLong(sent).putInt(number);
      producer.send(new Message(NAME, body.clone()), new SendCallback() {
        @Override
        public void onSuccess(SendResult result) {
          receiptNanos[number] = System.nanoTime() - sent;
          room.release();
        }

        @Override
        public void onException(Throwable failure) {
          failure.printStackTrace();
          Runtime.getRuntime().halt(1);
        }
      });
    }
    await(room, IN_FLIGHT);
    await(delivered, count);
    return count * 1e9 / (System.nanoTime() - begun) + " " + medianMicros(receiptNanos) + " "
        + medianMicros(IntStream.range(0, count).mapToLong(deliveryNanos::get).toArray());
  }

  private static void await(Semaphore semaphore, int count) throws InterruptedException {
    if (!semaphore.tryAcquire(count, 2, TimeUnit.MINUTES)) {
      throw new IllegalStateException("a message was not stored or not delivered");
    }
  }

  private static long medianMicros(long[] nanos) {
    Arrays.sort(nanos);
    return nanos[nanos.length / 2] / 1000;
  }
}
