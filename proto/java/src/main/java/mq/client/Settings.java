package mq.client;

import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** What a client's builder was told. The environment fills in the rest, as it does for mqctl. */
final class Settings {
  private static final String DEFAULT_PORT = "9650";
  private static final Pattern IPV6 = Pattern.compile("[\\da-fA-F]*:[\\da-fA-F]*:[\\da-fA-F:.]*");
  private static final Pattern ADDRESS =
      Pattern.compile("([\\w.-]+|\\[[\\da-fA-F:.]+\\])(?::(\\d{1,5}))?");

  String brokers;
  boolean hasTls;
  Path caFile;
  Path certificateFile;
  Path keyFile;
  String user;
  String password;
  Callable<String> token;
  int timeoutMs = 30_000;
  int deliveryTimeoutMs = 120_000;
  int bufferBytes = 32 << 20;
  SendHook sendHook;
  HandlerHook handlerHook;

  /** Returns each as host:port. */
  List<String> addresses() {
    String given =
        brokers != null ? brokers : Objects.requireNonNullElse(variable("MQ_BROKERS"), "127.0.0.1");
    var addresses =
        Arrays.stream(given.split(","))
            .map(String::strip)
            .filter(it -> !it.isEmpty())
            .map(Settings::parseAddress)
            .toList();
    // An empty variable of the program must not lead to the default cluster.
    if (addresses.isEmpty()) {
      throw new IllegalArgumentException("no broker is named; expected host:port");
    }
    return addresses;
  }

  ChannelCredentials security() {
    Path trusted =
        caFile == null && variable("MQ_CA") != null ? Path.of(variable("MQ_CA")) : caFile;
    if (!hasTls && trusted == null) {
      return InsecureChannelCredentials.create();
    }

    try {
      var tls = TlsChannelCredentials.newBuilder();
      if (trusted != null) {
        tls.trustManager(trusted.toFile());
      }
      if (certificateFile != null) {
        tls.keyManager(certificateFile.toFile(), keyFile.toFile());
      }
      return tls.build();
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  /** Returns the source of the header authorization, or null. */
  Callable<String> authorization() {
    boolean namesLogin = user != null || token != null || certificateFile != null;
    String fixedToken = namesLogin ? null : variable("MQ_TOKEN");
    Callable<String> bearer = fixedToken == null ? token : () -> fixedToken;
    if (bearer != null && user != null) {
      throw new IllegalArgumentException(
          "expected a user with a password, or a token, but not both");
    }
    if (bearer != null) {
      return () -> "Bearer " + bearer.call().strip();
    }

    String name = namesLogin ? user : variable("MQ_USER");
    String secret = namesLogin ? password : variable("MQ_PASSWORD");
    if (name == null) {
      return null;
    }
    if (secret == null) {
      throw new IllegalArgumentException("the user " + name + " has no password; set MQ_PASSWORD");
    }
    String basic =
        "Basic "
            + Base64.getEncoder()
                .encodeToString((name + ":" + secret).getBytes(StandardCharsets.UTF_8));
    return () -> basic;
  }

  /** A blank environment variable counts as unset. */
  private static String variable(String name) {
    String value = System.getenv(name);
    return value == null || value.isBlank() ? null : value;
  }

  private static String parseAddress(String given) {
    String address = given.replaceFirst("^http://", "").replaceFirst("/$", "");
    if (IPV6.matcher(address).matches()) {
      return "[" + address + "]:" + DEFAULT_PORT;
    }

    Matcher parts = ADDRESS.matcher(address);
    int port =
        parts.matches()
            ? Integer.parseInt(Objects.requireNonNullElse(parts.group(2), DEFAULT_PORT))
            : 0;
    if (port < 1 || port > 65_535) {
      throw new IllegalArgumentException(
          "\""
              + given
              + "\" is not a broker's address; write host, host:port or [::1]:port,"
              + " and configure TLS separately");
    }
    return parts.group(1) + ":" + port;
  }
}
