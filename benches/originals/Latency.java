import java.util.Arrays;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Produces at fixed rates with the client's defaults, and prints p50 and p99 of each rate in ms. A
 * latency counts from when the record was due, so a stall is charged for all that it holds up.
 */
public final class Latency {
  private static final int WARM_UP_PER_SECOND = 20_000;

  /** The arguments: a broker's address, the topic, the ms for each rate, and the rates. */
  public static void main(String[] arguments) throws Exception {
    byte[] value = new byte[1024];
    new Random().nextBytes(value);
    ProducerRecord<byte[], byte[]> record = new ProducerRecord<>(arguments[1], value);
    int stepMs = Integer.parseInt(arguments[2]);
    Map<String, Object> config = Map.of("bootstrap.servers", arguments[0]);
    ByteArraySerializer out = new ByteArraySerializer();
    try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(config, out, out)) {
      send(producer, record, WARM_UP_PER_SECOND, 3 * stepMs);
      for (String rate : Arrays.copyOfRange(arguments, 3, arguments.length)) {
        double[] ms = send(producer, record, Integer.parseInt(rate), stepMs);
        Arrays.sort(ms);
        System.out.print(ms[ms.length / 2] + " " + ms[ms.length * 99 / 100] + " ");
      }
      System.out.println();
    }
  }

  /** Returns the latency of each record in ms. */
  private static double[] send(
      KafkaProducer<byte[], byte[]> producer,
      ProducerRecord<byte[], byte[]> record,
      int perSecond,
      long durationMs)
      throws Exception {
    double[] latenciesMs = new double[(int) (perSecond * durationMs / 1000)];
    AtomicReference<Exception> failure = new AtomicReference<>();
    long beganNs = System.nanoTime();
    for (int next = 0; next < latenciesMs.length; next++) {
      int number = next;
      long dueNs = beganNs + number * 1_000_000_000L / perSecond;
      while (System.nanoTime() - dueNs < 0) {
        LockSupport.parkNanos(dueNs - System.nanoTime());
      }
      producer.send(record, (metadata, error) -> {
        latenciesMs[number] = (System.nanoTime() - dueNs) / 1e6;
        failure.compareAndSet(null, error);
      });
    }
    producer.flush();
    if (failure.get() != null) {
      throw failure.get();
    }
    return latenciesMs;
  }
}
