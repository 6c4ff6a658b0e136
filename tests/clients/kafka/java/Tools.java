// The checks of ../README.md for Kafka's command line tools: the classes that its scripts start, all in this JVM.

import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.regex.Pattern;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.utils.Exit;

class Tools {
    static final Map<String, String> CLASSES = Map.of(
        "topics", "org.apache.kafka.tools.TopicCommand",
        "configs", "kafka.admin.ConfigCommand",
        "consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
        "acls", "org.apache.kafka.tools.AclCommand",
        "get-offsets", "org.apache.kafka.tools.GetOffsetShell",
        "delete-records", "org.apache.kafka.tools.DeleteRecordsCommand",
        "console-producer", "org.apache.kafka.tools.ConsoleProducer",
        "console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer");

    static void run() {
        Checks.check("tools", "records", Tools::records);
        Checks.check("tools", "times", Tools::times);
        Checks.check("tools", "group", Tools::group);
        Checks.check("tools", "admin", Tools::admin);
        Checks.check("tools", "access", Tools::access);
    }

    /** Runs `kafka-LINE`, which must succeed, and returns its output with single spaces between the words. */
    static String kafka(String line, String input) throws Exception {
        if (!line.contains("--bootstrap-server")) line += " --bootstrap-server " + Checks.BROKERS;
        String[] words = line.split(" ");
        var printed = new ByteArrayOutputStream();
        var codes = new ArrayList<Integer>();
        var hooks = new ArrayList<Runnable>();
        System.setIn(new ByteArrayInputStream(input.getBytes()));
        System.setOut(new PrintStream(printed, true));
        System.setErr(System.out);
        Exit.setExitProcedure((code, message) -> codes.add(code));
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        Object arguments = Arrays.copyOfRange(words, 1, words.length);
        try {
            Class.forName(CLASSES.get(words[0])).getMethod("main", String[].class).invoke(null, arguments);
        } catch (java.lang.reflect.InvocationTargetException error) {
            throw new AssertionError(line + ": " + error.getCause() + " " + printed);
        }
        hooks.forEach(Runnable::run);
        if (codes.stream().anyMatch(code -> code != 0)) throw new AssertionError(line + ": " + printed);
        return printed.toString().replaceAll("\\s+", " ").trim();
    }

    static void kafka(String line) throws Exception {
        kafka(line, "");
    }

    /** Repeats a command until the pattern is found in its output. */
    static void shows(String line, String pattern) throws Exception {
        Checks.eventually(() -> {
            String printed = kafka(line, "");
            return Pattern.compile(pattern).matcher(printed).find() ? pattern : printed;
        }, pattern);
    }

    static void consumes(String options, String expected) throws Exception {
        String printed = kafka("console-consumer --timeout-ms 20000 --command-property fetch.max.wait.ms=100 " + options, "");
        if (!printed.contains(expected)) Checks.equal(printed, expected);
    }

    static String file(String text) throws IOException {
        return Files.writeString(Files.createTempFile(Path.of("target"), "tools", ""), text).toString();
    }

    static void records() throws Exception {
        String parse = " --reader-property parse.key=true --reader-property null.marker=-";
        kafka("topics --create --topic tools-records --partitions 1");
        kafka("console-producer --topic tools-records --reader-property parse.headers=true" + parse, "h:1,h:2\ta\tone\n-\ta\t-\n-\t-\tthree\n");
        String print = " --formatter-property print.key=true --formatter-property print.headers=true";
        consumes("--topic tools-records --partition 0 --offset earliest --max-messages 3" + print,
            "h:1,h:2 a one NO_HEADERS a null NO_HEADERS null three Processed a total of 3");
    }

    static void times() throws Exception {
        for (var time : Map.of("earliest", 0, "latest", 3, "" + Checks.TIME_MS, 0).entrySet()) {
            Checks.equal(kafka("get-offsets --topic tools-records --time " + time.getKey(), ""), "tools-records:0:" + time.getValue());
        }
        Checks.equal(kafka("get-offsets --topic tools-records --time " + 2 * Checks.TIME_MS, ""), "");
    }

    static void group() throws Exception {
        kafka("topics --create --topic tools-group --partitions 2");
        for (int partition : List.of(0, 1)) Checks.send(Map.of(), Checks.plain("tools-group", partition, 4, "any"));
        kafka("consumer-groups --group tools --topic tools-group --reset-offsets --to-offset 3 --execute");
        shows("consumer-groups --describe --group tools", "tools tools-group 1 3 4 1 ");
        consumes("--topic tools-group --group tools --max-messages 2 --formatter-property print.offset=true", "Offset:3 any Offset:3 any");
        shows("consumer-groups --describe --group tools", "tools tools-group 1 4 4 0 ");
        shows("consumer-groups --list", "(^| )tools( |$)");
        kafka("consumer-groups --group tools-gone --topic tools-group --reset-offsets --to-earliest --execute");
        shows("consumer-groups --delete --group tools-gone", "was successful");
        shows("consumer-groups --list", "^(?!.*tools-gone)");
    }

    static void admin() throws Exception {
        kafka("topics --create --topic tools-admin --partitions 2 --replication-factor 3 --config retention.ms=3600000");
        Checks.send(Map.of(), Checks.plain("tools-admin", 0, 3, "any"));
        shows("topics --describe --topic tools-admin", "PartitionCount: 2 ReplicationFactor: 3 Configs: \\S*retention.ms=3600000");
        kafka("configs --alter --topic tools-admin --add-config retention.ms=7200000");
        shows("configs --describe --topic tools-admin", "retention.ms=7200000 sensitive=false");
        kafka("topics --alter --topic tools-admin --partitions 3");
        shows("topics --describe --topic tools-admin", "Partition: 2 Leader: \\d Replicas: \\d,\\d,\\d Isr: \\d");
        String offsets = file("{\"version\": 1, \"partitions\": [{\"topic\": \"tools-admin\", \"partition\": 0, \"offset\": 2}]}");
        shows("delete-records --offset-json-file " + offsets, "low_watermark: 2");
        shows("get-offsets --topic-partitions tools-admin:0 --time earliest", "^tools-admin:0:2$");
        kafka("topics --delete --topic tools-admin");
        shows("topics --list", "^(?!.*tools-admin).*tools-records");
    }

    static void access() throws Exception {
        var config = new StringBuilder();
        String password = Files.readString(Path.of(System.getenv("CERTS"), "admin.password")).trim();
        Checks.login("PLAIN", "admin", password).forEach((key, value) -> config.append(key + "=" + value + "\n"));
        String asAdmin = " --bootstrap-server " + System.getenv("SECURED_BROKER") + " --command-config " + file(config.toString());
        String rule = " --allow-principal User:carol --operation Write --topic allowed" + asAdmin;
        Checks.Action write = () -> Checks.send(Checks.login("SCRAM-SHA-512", "carol", "carols-long-password"), Checks.plain("allowed", 0, 1, "carol"));

        kafka("configs --alter --user carol --add-config SCRAM-SHA-512=[password=carols-long-password]" + asAdmin);
        kafka("configs --alter --user carol --add-config producer_byte_rate=1000000" + asAdmin);
        shows("configs --describe --user carol" + asAdmin, "producer_byte_rate=1000000.*SCRAM-SHA-512=iterations=");
        kafka("acls --add" + rule);
        shows("acls --list --topic allowed" + asAdmin, "principal=User:carol, host=\\*, operation=WRITE, permissionType=ALLOW");
        write.run();
        kafka("acls --remove --force" + rule);
        shows("acls --list --topic allowed" + asAdmin, "^(?!.*carol)");
        Checks.refused(TopicAuthorizationException.class, write);
    }
}
