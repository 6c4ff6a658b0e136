package mq.client.testing;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A throwaway mqd process with free loopback ports and a temporary directory. It ends with the JVM.
 */
public final class TestBroker implements AutoCloseable {
  private static final String ANY_PORT = "127.0.0.1:0";
  private static final long START_TIMEOUT_SECONDS = 60;
  private static final Pattern READY = Pattern.compile("is ready: gRPC (127\\.0\\.0\\.1:\\d+)");

  private final Path directory;
  private final Map<String, String> configs;
  private String address = ANY_PORT;
  private Process process;

  private TestBroker(Path directory, Map<String, String> configs) {
    this.directory = directory;
    this.configs = configs;
  }

  /** Runs the program named in the variable MQD, or mqd from the PATH. */
  public static TestBroker start() throws IOException {
    return start(Map.of());
  }

  /** Runs the broker with settings, such as groups.session_timeout. */
  public static TestBroker start(Map<String, String> configs) throws IOException {
    var broker = new TestBroker(Files.createTempDirectory("mqd-"), Map.copyOf(configs));
    try {
      broker.launch();
    } catch (IOException error) {
      broker.close();
      throw error;
    }
    return broker;
  }

  /** Returns the host and port of the gRPC API. */
  public String address() {
    return address;
  }

  /** Stops the broker cleanly, and starts it with the same data and address. */
  public void restart() throws IOException {
    process.toHandle().destroy();
    process.onExit().join();
    launch();
  }

  /** Ends the broker, and deletes its data. */
  @Override
  public void close() {
    if (process != null) {
      process.destroyForcibly().onExit().join();
    }
    if (!Files.exists(directory)) {
      return;
    }
    try (var paths = Files.walk(directory)) {
      for (Path path : paths.sorted(Comparator.reverseOrder()).toList()) {
        Files.delete(path);
      }
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  private void launch() throws IOException {
    Path log = directory.resolve("log");
    var command =
        new ProcessBuilder(
            System.getenv().getOrDefault("MQD", "mqd"),
            "--data-dir",
            directory.resolve("data").toString(),
            "--grpc-listen",
            address,
            "--peer-listen",
            ANY_PORT,
            "--admin-listen",
            ANY_PORT);
    // Inherited settings could make the broker join a real cluster, or write to a real object
    // store.
    command.environment().keySet().removeIf(name -> name.startsWith("MQ_"));
    // The pipe to the broker's standard input closes when this process ends, even by SIGKILL.
    command.environment().put("MQ_EXIT_WITH_STDIN", "1");
    configs.forEach(
        (key, value) ->
            command
                .environment()
                .put("MQ__" + key.toUpperCase(Locale.ROOT).replace(".", "__"), value));
    try {
      process = command.redirectError(log.toFile()).start();
    } catch (IOException error) {
      throw new IOException(
          "cannot start mqd; put it on the PATH, or its path in the variable MQD", error);
    }

    var giveUp =
        CompletableFuture.runAsync(
            process::destroyForcibly,
            CompletableFuture.delayedExecutor(START_TIMEOUT_SECONDS, TimeUnit.SECONDS));
    var ready = process.inputReader().lines().map(READY::matcher).filter(Matcher::find).findFirst();
    giveUp.cancel(false);
    if (ready.isEmpty()) {
      throw new IOException("mqd has not become ready; its output:\n" + Files.readString(log));
    }
    address = ready.get().group(1);
  }
}
