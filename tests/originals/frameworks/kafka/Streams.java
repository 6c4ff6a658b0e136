import java.nio.file.Files;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Kafka Streams counts words exactly once, although its thread dies in the middle of transactions.
 * The argument is the address of a broker.
 */
public class Streams {
  static final int WORDS = 10;
  static final int ROUNDS = 500;
  /** The thread dies when it has counted so many words, those of aborted transactions included. */
  static final List<Integer> DEATHS = List.of(1_200, 3_700);

  /** Exits with 1 unless each word's committed counts are 1, 2, 3 and so on up to the last. */
  public static void main(String[] arguments) {
    try {
      Map<String, Object> client = Map.of("bootstrap.servers", arguments[0]);
      writeWords(client);
      AtomicInteger deaths = new AtomicInteger();
      try (KafkaStreams streams = application(client, deaths)) {
        streams.start();
        checkCounts(client);
      }
      if (deaths.get() != DEATHS.size()) {
        throw new AssertionError("the thread has died " + deaths + " times");
      }
      System.out.println("streams exactly_once ok");
      System.exit(0);
    } catch (Exception | AssertionError failure) {
      failure.printStackTrace();
      System.exit(1);
    }
  }

  static void writeWords(Map<String, Object> client) throws Exception {
    try (Admin admin = Admin.create(client)) {
      var topics =
          List.of(new NewTopic("words", 2, (short) -1), new NewTopic("counts", 2, (short) -1));
      admin.createTopics(topics).all().get();
    }
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(client, text, text)) {
      for (int number = 0; number < WORDS * ROUNDS; number++) {
        producer.send(new ProducerRecord<>("words", "line-" + number, "word-" + number % WORDS));
      }
    }
  }

  /** Has a topic for repartitioning and a changelog, and passes on every count. */
  static KafkaStreams application(Map<String, Object> client, AtomicInteger deaths)
      throws Exception {
    AtomicInteger counted = new AtomicInteger();
    StreamsBuilder builder = new StreamsBuilder();
    builder
        .<String, String>stream("words")
        .groupBy((line, word) -> word)
        .count()
        .toStream()
        .peek(
            (word, count) -> {
              if (DEATHS.contains(counted.incrementAndGet())) {
                throw new IllegalStateException("the thread dies on purpose");
              }
            })
        .to("counts", Produced.valueSerde(Serdes.Long()));
    Properties configs = new Properties();
    configs.putAll(client);
    configs.put("application.id", "counter");
    configs.put("processing.guarantee", "exactly_once_v2");
    configs.put("default.key.serde", Serdes.StringSerde.class);
    configs.put("default.value.serde", Serdes.StringSerde.class);
    configs.put("statestore.cache.max.bytes", 0);
    configs.put("state.dir", Files.createTempDirectory("streams").toString());
    // The successor of a dead thread waits for its session to end.
    configs.put("consumer.session.timeout.ms", 10_000);
    KafkaStreams streams = new KafkaStreams(builder.build(), configs);
    streams.setUncaughtExceptionHandler(
        failure -> {
          deaths.incrementAndGet();
          return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
    return streams;
  }

  static void checkCounts(Map<String, Object> client) {
    Map<String, Object> configs = new HashMap<>(client);
    configs.put("group.id", "checker");
    configs.put("isolation.level", "read_committed");
    configs.put("auto.offset.reset", "earliest");
    Map<String, Long> counts = new HashMap<>();
    Instant deadline = Instant.now().plusSeconds(240);
    try (var reader =
        new KafkaConsumer<>(configs, new StringDeserializer(), new LongDeserializer())) {
      reader.subscribe(List.of("counts"));
      while (counts.values().stream().filter(count -> count == ROUNDS).count() < WORDS) {
        if (Instant.now().isAfter(deadline)) {
          throw new AssertionError("the counts stay at " + counts);
        }
        for (var record : reader.poll(Duration.ofSeconds(1))) {
          long expected = counts.merge(record.key(), 1L, Long::sum);
          if (record.value() != expected || expected > ROUNDS) {
            throw new AssertionError("expected the count " + expected + ", not " + record);
          }
        }
      }
    }
  }
}
