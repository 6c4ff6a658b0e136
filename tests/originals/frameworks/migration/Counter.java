import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Counts words exactly once with Kafka Streams, through a repartition topic, until SIGTERM. */
public class Counter {
  /** The arguments are the address of a broker and the state directory. */
  public static void main(String[] arguments) {
    StreamsBuilder builder = new StreamsBuilder();
    builder
        .<String, String>stream("words")
        .groupBy((word, value) -> word)
        .count()
        .toStream()
        .mapValues(count -> count.toString())
        .to("streams-counts");

    Properties configs = new Properties();
    configs.put("bootstrap.servers", arguments[0]);
    configs.put("state.dir", arguments[1]);
    configs.put("application.id", "streams");
    configs.put("processing.guarantee", "exactly_once_v2");
    configs.put("default.key.serde", Serdes.StringSerde.class);
    configs.put("default.value.serde", Serdes.StringSerde.class);
    configs.put("statestore.cache.max.bytes", 0);
    configs.put("repartition.purge.interval.ms", 100);
    // On a busy machine, the default of 10 s would abort transactions and wipe the state.
    configs.put("producer.transaction.timeout.ms", 60_000);
    KafkaStreams streams = new KafkaStreams(builder.build(), configs);
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }
}
