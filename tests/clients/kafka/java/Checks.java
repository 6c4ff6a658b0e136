// The checks of ../README.md for the Java client. `Checks CLIENT...` runs java, java-848 and tools side by side.

import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.PrintStream;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

public class Checks {
    static final String BROKERS = System.getenv("BROKERS");
    static final long TIME_MS = 1_700_000_000_000L;
    // Tools replaces System.out.
    static final PrintStream OUT = System.out;
    static final ExecutorService THREADS = Executors.newCachedThreadPool();

    interface Action {
        void run() throws Exception;
    }

    public static void main(String[] clients) throws Exception {
        var runs = new ArrayList<Future<?>>();
        for (String client : clients) {
            runs.add(THREADS.submit(client.equals("tools") ? Tools::run : new Checks(client)::run));
        }
        for (var run : runs) run.get();
        Runtime.getRuntime().halt(0); // a check that has failed may have left threads behind
    }

    static void check(String client, String name, Action check) {
        String result = "ok";
        try {
            THREADS.submit(() -> { check.run(); return null; }).get(30, SECONDS);
        } catch (ExecutionException error) {
            var frames = Arrays.stream(error.getCause().getStackTrace()).filter(frame -> !frame.getClassName().contains("."));
            result = ("FAILED: " + error.getCause() + " " + frames.toList()).replaceAll("\\s+", " ");
        } catch (Exception error) {
            result = "FAILED: no end after 30 s";
        }
        OUT.println(client + " " + name + " " + result);
    }

    static void equal(Object got, Object expected) {
        if (!Objects.equals(got, expected)) throw new AssertionError("expected " + expected + ", got " + got);
    }

    static void eventually(Callable<Object> get, Object expected) throws Exception {
        long deadline = System.nanoTime() + SECONDS.toNanos(20);
        Object got;
        while (!Objects.equals(got = get.call(), expected) && System.nanoTime() < deadline) Thread.sleep(100);
        equal(got, expected);
    }

    static void refused(Class<?> expected, Action action) throws Exception {
        try {
            action.run();
        } catch (Exception error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (expected.isInstance(cause)) return;
            }
            throw error;
        }
        throw new AssertionError("expected " + expected);
    }

    static Map<String, Object> login(String mechanism, String user, String password) {
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        String jaas = "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";";
        return Map.of(
            "bootstrap.servers", System.getenv("SECURED_BROKER"),
            "security.protocol", "SASL_SSL",
            "ssl.truststore.type", "PEM",
            "ssl.truststore.location", System.getenv("CERTS") + "/ca.crt",
            "sasl.mechanism", mechanism,
            "sasl.jaas.config", jaas.formatted(module, user, password));
    }

    static List<Long> send(Map<String, Object> more, List<ProducerRecord<String, String>> records) throws Exception {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", BROKERS, "max.block.ms", 20_000));
        config.putAll(more);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            var offsets = new ArrayList<Long>();
            for (var future : records.stream().map(producer::send).toList()) offsets.add(future.get().offset());
            return offsets;
        }
    }

    static List<ProducerRecord<String, String>> plain(String topic, int partition, int count, String value) {
        return Collections.nCopies(count, new ProducerRecord<>(topic, partition, TIME_MS, null, value));
    }

    final String name;
    final GroupType protocol;
    final Admin admin = Admin.create(Map.of("bootstrap.servers", BROKERS, "default.api.timeout.ms", 20_000, "request.timeout.ms", 20_000));

    Checks(String name) {
        this.name = name;
        protocol = name.equals("java-848") ? GroupType.CONSUMER : GroupType.CLASSIC;
    }

    void run() {
        check(name, "records", this::records);
        check(name, "times", this::times);
        check(name, "group", this::group);
        check(name, "admin", this::admin);
        check(name, "errors", this::errors);
        check(name, "transactions", this::transactions);
        if (protocol == GroupType.CONSUMER) {
            check(name, "share", this::share);
            return; // the rest is the producer's
        }
        check(name, "codecs", this::codecs);
        check(name, "login", this::login);
    }

    KafkaConsumer<String, String> consumer(Map<String, Object> more) {
        var config = new HashMap<>(more);
        config.putAll(Map.of("bootstrap.servers", BROKERS, "group.protocol", protocol.name(), "fetch.max.wait.ms", 100));
        if (protocol == GroupType.CLASSIC) config.put("heartbeat.interval.ms", 300);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    List<String> read(String topic, long offset, int count) throws Exception {
        try (var consumer = consumer(Map.of("auto.offset.reset", "none"))) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seek(new TopicPartition(topic, 0), offset);
            var lines = new ArrayList<String>();
            eventually(() -> {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    String line = record.offset() + " " + record.key() + " " + record.value() + " " + (record.timestamp() - TIME_MS);
                    for (var header : record.headers()) line += " " + header.key() + "=" + new String(header.value());
                    lines.add(line);
                }
                return lines.size();
            }, count);
            return lines;
        }
    }

    /** A member of a group, which commits what it reads. */
    class Member implements AutoCloseable {
        final Set<String> read = new ConcurrentSkipListSet<>();
        final Future<?> running;
        volatile List<Integer> held = List.of();
        volatile boolean isWanted = true;

        Member(String topic, String group) {
            running = THREADS.submit(() -> {
                try (var consumer = consumer(Map.of("group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", false))) {
                    consumer.subscribe(List.of(topic));
                    while (isWanted) {
                        var records = consumer.poll(Duration.ofMillis(200));
                        if (!records.isEmpty()) consumer.commitSync();
                        records.forEach(record -> read.add(record.partition() + "@" + record.offset()));
                        held = consumer.assignment().stream().map(TopicPartition::partition).sorted().toList();
                    }
                }
            });
        }

        public void close() throws Exception {
            isWanted = false;
            running.get(20, SECONDS);
        }
    }

    void records() throws Exception {
        String topic = name + "-records";
        var records = List.of(
            new ProducerRecord<>(topic, 0, TIME_MS, "a", "one"),
            new ProducerRecord<String, String>(topic, 0, TIME_MS + 1000, "a", null),
            new ProducerRecord<String, String>(topic, 0, TIME_MS + 2000, null, "three"));
        records.get(0).headers().add("h", "1".getBytes()).add("h", "2".getBytes());
        equal(send(Map.of(), records), List.of(0L, 1L, 2L));
        var expected = List.of("0 a one 0 h=1 h=2", "1 a null 1000", "2 null three 2000");
        equal(read(topic, 0, 3), expected);
        equal(read(topic, 1, 2), expected.subList(1, 3));
    }

    void codecs() throws Exception {
        var expected = new ArrayList<String>();
        for (String codec : List.of("gzip", "snappy", "lz4", "zstd")) {
            send(Map.of("compression.type", codec), plain(name + "-codecs", 0, 1, codec.repeat(200)));
            expected.add(expected.size() + " null " + codec.repeat(200) + " 0");
        }
        equal(read(name + "-codecs", 0, 4), expected);
    }

    void times() {
        var partition = new TopicPartition(name + "-records", 0);
        try (var consumer = consumer(Map.of("default.api.timeout.ms", 20_000))) {
            var found = consumer.offsetsForTimes(Map.of(partition, TIME_MS + 500)).get(partition);
            equal(List.of(found.offset(), found.timestamp()), List.of(1L, TIME_MS + 1000));
            equal(consumer.offsetsForTimes(Map.of(partition, TIME_MS + 2001)).get(partition), null);
        }
    }

    void create(String topic) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, 2, (short) 3).configs(Map.of("retention.ms", "3600000")))).all().get();
    }

    void group() throws Exception {
        String topic = name + "-group";
        admin.createTopics(List.of(new NewTopic(topic, 2, (short) 3))).all().get();
        try (var first = new Member(topic, name); var second = new Member(topic, name)) {
            eventually(() -> new HashSet<>(List.of(first.held, second.held)), Set.of(List.of(0), List.of(1)));
            for (var member : List.of(first, second)) {
                int partition = member.held.get(0);
                send(Map.of(), plain(topic, partition, 3, "early"));
                eventually(() -> member.read, Set.of(partition + "@0", partition + "@1", partition + "@2"));
            }
        }
        send(Map.of(), List.of(plain(topic, 0, 1, "late").get(0), plain(topic, 1, 1, "late").get(0)));
        try (var successor = new Member(topic, name)) {
            eventually(() -> successor.read, Set.of("0@3", "1@3"));
        }
    }

    int partitionCount(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size();
    }

    void admin() throws Exception {
        String topic = name + "-admin";
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        Callable<Object> describe = () -> partitionCount(topic) + " "
            + admin.describeConfigs(List.of(resource)).all().get().get(resource).get("retention.ms").value();
        create(topic);
        refused(TopicExistsException.class, () -> create(topic));
        try (var member = new Member(topic, topic)) {
            eventually(() -> member.held, List.of(0, 1));
            eventually(() -> {
                var group = admin.describeConsumerGroups(List.of(topic)).all().get().get(topic);
                var held = group.members().stream().map(one -> one.assignment().topicPartitions().size());
                return List.of(group.type(), group.groupState(), held.toList());
            }, List.of(protocol, GroupState.STABLE, List.of(2)));
            var listed = admin.listGroups().all().get().stream().filter(group -> group.groupId().equals(topic));
            equal(listed.map(GroupListing::type).toList(), List.of(Optional.of(protocol)));
        }
        eventually(describe, "2 3600000");
        var change = new AlterConfigOp(new ConfigEntry("retention.ms", "7200000"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
        admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(3))).all().get();
        eventually(describe, "3 7200000");
        admin.deleteTopics(List.of(topic)).all().get();
        eventually(() -> admin.listTopics().names().get().contains(topic), false);
    }

    void errors() throws Exception {
        refused(UnknownTopicOrPartitionException.class, () -> partitionCount("missing"));
        refused(org.apache.kafka.clients.consumer.OffsetOutOfRangeException.class, () -> read(name + "-records", 99, 1));
        var large = plain(name + "-records", 0, 1, "x".repeat(2_000_000));
        refused(RecordTooLargeException.class, () -> send(Map.of("max.request.size", 4_000_000), large));
    }

    KafkaProducer<String, String> transactional() {
        var config = Map.<String, Object>of("bootstrap.servers", BROKERS, "max.block.ms", 20_000, "transactional.id", name);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    void write(KafkaProducer<String, String> producer, String value) throws Exception {
        producer.beginTransaction();
        producer.send(plain(name + "-transactions", 0, 1, value).get(0)).get();
    }

    void transactions() throws Exception {
        var partition = new TopicPartition(name + "-transactions", 0);
        var config = Map.<String, Object>of("group.id", partition.topic(), "isolation.level", "read_committed",
            "auto.offset.reset", "earliest", "enable.auto.commit", false);
        try (var producer = transactional(); var consumer = consumer(config)) {
            var values = new ArrayList<String>();
            Callable<Object> poll = () -> {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> values.add(record.value()));
                return values;
            };
            write(producer, "aborted");
            producer.abortTransaction();
            write(producer, "first");
            producer.commitTransaction();
            consumer.subscribe(List.of(partition.topic()));
            eventually(poll, List.of("first"));
            write(producer, "fenced");
            var described = admin.describeTransactions(List.of(name)).description(name).get();
            equal(described.topicPartitions(), Set.of(partition));
            equal(described.producerEpoch(), 1); // the commit has raised it, so the client follows KIP-890
            try (var successor = transactional()) {
                refused(ProducerFencedException.class, producer::commitTransaction);
                write(successor, "second");
                successor.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(3)), consumer.groupMetadata());
                successor.commitTransaction();
            }
            eventually(poll, List.of("first", "second"));
            equal(consumer.committed(Set.of(partition)).get(partition).offset(), 3L);
        }
    }

    void share() throws Exception {
        String topic = name + "-share";
        var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic), List.of(earliest))).all().get();
        send(Map.of(), plain(topic, 0, 3, "job"));
        Map<String, Object> config = Map.of("bootstrap.servers", BROKERS, "group.id", topic, "share.acknowledgement.mode", "explicit");
        var verdicts = Map.of("1/1", AcknowledgeType.RELEASE, "2/1", AcknowledgeType.REJECT);
        var seen = new TreeSet<String>();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            eventually(() -> {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    String delivery = record.offset() + "/" + record.deliveryCount().get();
                    seen.add(delivery);
                    consumer.acknowledge(record, verdicts.getOrDefault(delivery, AcknowledgeType.ACCEPT));
                }
                consumer.commitSync().values().forEach(error -> equal(error, Optional.empty()));
                return seen;
            }, Set.of("0/1", "1/1", "1/2", "2/1"));
            equal(admin.describeShareGroups(List.of(topic)).all().get().get(topic).members().size(), 1);
        }
        var offsets = admin.listShareGroupOffsets(Map.of(topic, new ListShareGroupOffsetsSpec())).all().get().get(topic);
        equal(offsets.get(new TopicPartition(topic, 0)).startOffset(), 3L);
        admin.deleteShareGroups(List.of(topic)).all().get();
    }

    void login() throws Exception {
        String password = System.getenv("PASSWORD");
        var allowed = plain("allowed", 0, 1, name);
        for (String mechanism : List.of("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN")) {
            equal(send(login(mechanism, name, password), allowed).get(0) >= 0, true);
        }
        refused(TopicAuthorizationException.class, () -> send(login("PLAIN", name, password), plain("forbidden", 0, 1, name)));
        refused(SaslAuthenticationException.class, () -> send(login("SCRAM-SHA-256", name, "wrong"), allowed));
    }
}
