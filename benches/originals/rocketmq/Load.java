import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.IntStream;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

/**
 * For each line "ADDRESS COUNT" of its input, sends so many messages to a push consumer. Prints the
 * messages a second, and the median microseconds until the receipt and until the delivery.
 */
final class Load {
  private static final ClientServiceProvider CLIENTS = ClientServiceProvider.loadService();
  private static final String NAME = "bench";
  private static final int IN_FLIGHT = 256;

  private final Producer producer;
  private final Semaphore delivered = new Semaphore(0);
  private volatile AtomicLongArray deliveryNanos = new AtomicLongArray(0);
  private volatile long begun = Long.MAX_VALUE;

  private Load(String address) throws ClientException {
    ClientConfiguration config = ClientConfiguration.newBuilder().setEndpoints(address)
        .setRequestTimeout(Duration.ofSeconds(30)).build();
    producer = CLIENTS.newProducerBuilder().setClientConfiguration(config).setTopics(NAME).build();
    CLIENTS.newPushConsumerBuilder().setClientConfiguration(config).setConsumerGroup(NAME)
        .setSubscriptionExpressions(Map.of(NAME, FilterExpression.SUB_ALL))
        .setMessageListener(this::take).build();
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
    } catch (ClientException | InterruptedException | RuntimeException failure) {
      failure.printStackTrace();
    }
    Runtime.getRuntime().halt(0);
  }

  /** A message counts once, and only in its own round. */
  private ConsumeResult take(MessageView message) {
    ByteBuffer body = message.getBody();
    long sent = body.getLong();
    if (sent >= begun && deliveryNanos.compareAndSet(body.getInt(), 0, System.nanoTime() - sent)) {
      delivered.release();
    }
    return ConsumeResult.SUCCESS;
  }

  private String round(int count) throws InterruptedException {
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
      producer.sendAsync(CLIENTS.newMessageBuilder().setTopic(NAME).setBody(body.clone()).build())
          .thenRun(() -> {
            receiptNanos[number] = System.nanoTime() - sent;
            room.release();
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
