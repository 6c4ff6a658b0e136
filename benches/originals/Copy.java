import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Copies a topic exactly once, with a commit every 100 ms, and prints the records a second. */
public final class Copy {
  private static final long COMMIT_INTERVAL_NS = 100_000_000;
  private static final Duration SILENCE_MAX = Duration.ofSeconds(60);

  /** The arguments: a broker's address, the two topics, and the number of records. */
  public static void main(String[] arguments) {
    String id = UUID.randomUUID().toString();
    Map<String, Object> config = Map.of(
        "bootstrap.servers", arguments[0],
        "group.id", id,
        "transactional.id", id,
        "auto.offset.reset", "earliest",
        "enable.auto.commit", false,
        "isolation.level", "read_committed");
    ByteArrayDeserializer in = new ByteArrayDeserializer();
    ByteArraySerializer out = new ByteArraySerializer();
    try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(config, in, in);
        KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(config, out, out)) {
      producer.initTransactions();
      consumer.subscribe(List.of(arguments[1]));
      // The first transaction, in which the consumer joins its group, is not timed.
      long count = Long.parseLong(arguments[3]) - copySome(consumer, producer, arguments[2], 1);
      long beganNs = System.nanoTime();
      for (long left = count; left > 0; ) {
        left -= copySome(consumer, producer, arguments[2], left);
      }
      System.out.println(count * 1e9 / (System.nanoTime() - beganNs));
    }
  }

  /** One transaction, which ends early if it has enough records. Returns how many it has. */
  private static long copySome(
      KafkaConsumer<byte[], byte[]> consumer,
      KafkaProducer<byte[], byte[]> producer,
      String topic,
      long enough) {
    Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
    long count = 0;
    long beganNs = System.nanoTime();
    producer.beginTransaction();
    while (count < enough && System.nanoTime() - beganNs < COMMIT_INTERVAL_NS) {
      ConsumerRecords<byte[], byte[]> records = consumer.poll(SILENCE_MAX);
      if (records.isEmpty()) {
        throw new IllegalStateException("no record for " + SILENCE_MAX);
      }
      for (ConsumerRecord<byte[], byte[]> record : records) {
        producer.send(new ProducerRecord<>(topic, record.key(), record.value()));
      }
      offsets.putAll(records.nextOffsets());
      count += records.count();
    }
    producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
    producer.commitTransaction();
    return count;
  }
}
