import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.connect.mirror.MirrorMaker;

/**
 * MirrorMaker 2 copies a compacted topic with its configs, and a group's offset. The arguments are
 * the addresses of a broker of the source and of the target.
 */
public class Mirror {
  static final int RECORDS = 1_000;
  static final TopicPartition SOURCE = new TopicPartition("state", 0);
  static final TopicPartition COPY = new TopicPartition("from.state", 0);
  static final Map<String, String> CONFIGS =
      Map.of(
          "cleanup.policy", "compact",
          "retention.ms", "-1",
          "segment.jitter.ms", "1000",
          "index.interval.bytes", "8192");

  /** Exits with 1 if something is not copied. */
  public static void main(String[] arguments) {
    Map<String, Object> from = Map.of("bootstrap.servers", arguments[0]);
    Map<String, Object> to = Map.of("bootstrap.servers", arguments[1]);
    try (Admin source = Admin.create(from);
        Admin target = Admin.create(to)) {
      final List<String> written = write(source, from);
      new MirrorMaker(settings(arguments[0], arguments[1])).start();
      await("configs", CONFIGS, () -> configs(target));
      await("records", written, () -> read(to));
      var lag = new ConfigEntry("min.compaction.lag.ms", "60000");
      var change = List.of(new AlterConfigOp(lag, AlterConfigOp.OpType.SET));
      source.incrementalAlterConfigs(Map.of(resource(SOURCE), change)).all().get();
      await("changed_config", lag.value(), () -> configs(target).get(lag.name()));
      await("offsets", (long) RECORDS, () -> offset(target));
      System.exit(0);
    } catch (Exception | AssertionError failure) {
      failure.printStackTrace();
      System.exit(1);
    }
  }

  static Map<String, String> settings(String from, String to) {
    Map<String, String> settings = new HashMap<>();
    settings.put("clusters", "from, to");
    settings.put("from.bootstrap.servers", from);
    settings.put("to.bootstrap.servers", to);
    settings.put("from->to.enabled", "true");
    settings.put("from->to.topics", SOURCE.topic());
    settings.put("from->to.groups", "readers");
    settings.put("to->from.emit.heartbeats.enabled", "false");
    settings.put("sync.group.offsets.enabled", "true");
    settings.put("offset.lag.max", "0");
    String tasks = "refresh.topics sync.topic.configs sync.group.offsets emit.checkpoints";
    for (String task : tasks.split(" ")) {
      settings.put(task + ".interval.seconds", "1");
    }
    // The source has one broker.
    settings.put("offset-syncs.topic.replication.factor", "1");
    return settings;
  }

  static List<String> write(Admin source, Map<String, Object> client) throws Exception {
    var topic = new NewTopic(SOURCE.topic(), 1, (short) 1).configs(CONFIGS);
    source.createTopics(List.of(topic)).all().get();
    List<String> written = new ArrayList<>();
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(client, text, text)) {
      for (int number = 0; number < RECORDS; number++) {
        producer.send(new ProducerRecord<>(SOURCE.topic(), "key-" + number, "value-" + number));
        written.add("key-" + number + "=value-" + number);
      }
    }
    var offsets = Map.of(SOURCE, new OffsetAndMetadata(RECORDS));
    source.alterConsumerGroupOffsets("readers", offsets).all().get();
    return written;
  }

  static ConfigResource resource(TopicPartition partition) {
    return new ConfigResource(ConfigResource.Type.TOPIC, partition.topic());
  }

  /** The configs that are set on the copy. */
  static Map<String, String> configs(Admin target) throws Exception {
    var described = target.describeConfigs(List.of(resource(COPY))).all().get();
    Map<String, String> set = new HashMap<>();
    for (ConfigEntry entry : described.get(resource(COPY)).entries()) {
      if (entry.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG) {
        set.put(entry.name(), entry.value());
      }
    }
    return set;
  }

  static List<String> read(Map<String, Object> client) {
    List<String> records = new ArrayList<>();
    var text = new StringDeserializer();
    try (var reader = new KafkaConsumer<>(client, text, text)) {
      reader.assign(List.of(COPY));
      reader.seekToBeginning(List.of(COPY));
      long end = reader.endOffsets(List.of(COPY)).get(COPY);
      for (int polls = 0; polls < 60 && reader.position(COPY) < end; polls++) {
        reader.poll(Duration.ofSeconds(1)).forEach(it -> records.add(it.key() + "=" + it.value()));
      }
    }
    return records;
  }

  static Long offset(Admin target) throws Exception {
    var offsets = target.listConsumerGroupOffsets("readers").partitionsToOffsetAndMetadata().get();
    return offsets.get(COPY) == null ? null : offsets.get(COPY).offset();
  }

  static void await(String check, Object expected, Callable<Object> look) throws Exception {
    Object found = null;
    for (Instant end = Instant.now().plusSeconds(180); Instant.now().isBefore(end); ) {
      try {
        found = look.call();
      } catch (ExecutionException notYet) {
        found = notYet;
      }
      if (expected.equals(found)) {
        System.out.println("mirror " + check + " ok");
        return;
      }
      Thread.sleep(500);
    }
    throw new AssertionError(check + ": expected " + expected + ", not " + found);
  }
}
