import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The drill's applications that use Kafka's Java client, with its default settings. The arguments
 * are the bootstrap servers, the topic, the directory for the notes (see notes.py), and the pause
 * between two records in ms.
 */
public final class Clients {
  private final String servers;
  private final String topic;
  private final Path directory;

  private Clients(String servers, String topic, Path directory) {
    this.servers = servers;
    this.topic = topic;
    this.directory = directory;
  }

  /** Runs until the process is killed, or until a client throws an exception. */
  public static void main(String[] arguments) throws IOException, InterruptedException {
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          Runtime.getRuntime().halt(1);
        });

    Clients clients = new Clients(arguments[0], arguments[1], Path.of(arguments[2]));
    clients.startConsumer("java-group", Map.of("group.id", "java-group"));
    clients.startConsumer(
        "java-group-848", Map.of("group.id", "java-group-848", "group.protocol", "consumer"));
    clients.startConsumer("java-assigned", Map.of());
    clients.produce("java-producer", Long.parseLong(arguments[3]));
  }

  private void produce(String name, long pauseMs) throws IOException, InterruptedException {
    PrintStream notes = open(name);
    Map<String, Object> settings = Map.of("bootstrap.servers", servers);
    try (var producer =
        new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      for (long number = 0; ; number++) {
        String value = name + ":" + number;
        producer.send(
            new ProducerRecord<>(topic, value, value),
            (stored, error) -> {
              if (error == null) {
                note(notes, "acknowledged", value);
              } else {
                note(notes, "failed", error.toString());
              }
            });
        Thread.sleep(pauseMs);
      }
    }
  }

  /** Without a group, the consumer keeps its positions only in memory. */
  private void startConsumer(String name, Map<String, Object> group) throws IOException {
    Map<String, Object> settings = new HashMap<>(group);
    settings.put("bootstrap.servers", servers);
    var consumer =
        new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    if (group.isEmpty()) {
      consumer.assign(
          consumer.partitionsFor(topic).stream()
              .map(info -> new TopicPartition(topic, info.partition()))
              .toList());
    } else {
      consumer.subscribe(List.of(topic));
    }

    PrintStream notes = open(name);
    new Thread(() -> consume(consumer, notes)).start();
  }

  private void consume(KafkaConsumer<String, String> consumer, PrintStream notes) {
    while (true) {
      for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(1))) {
        note(notes, "processed", record.value());
      }
    }
  }

  private PrintStream open(String name) throws IOException {
    return new PrintStream(Files.newOutputStream(directory.resolve(name)), true);
  }

  private void note(PrintStream notes, String kind, String text) {
    double now = System.currentTimeMillis() / 1000.0;
    notes.println(String.format(Locale.ROOT, "%.3f %s %s %s", now, kind, topic, text));
  }
}
