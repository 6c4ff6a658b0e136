package mq.client;

import java.util.Objects;

/**
 * Refuses dependencies that are too old, as a program's BOM can force them. Without this check,
 * calls would fail later on gRPC's threads, with errors that name no version.
 */
final class Dependencies {
  private Dependencies() {}

  static void check() {
    require("grpc-java", "1.68", "io.grpc.StatusOr", io.grpc.Status.class, "io.grpc:grpc-bom");
    require(
        "protobuf-java",
        "3.25",
        "com.google.protobuf.MapFieldBuilder",
        com.google.protobuf.Message.class,
        "com.google.protobuf:protobuf-bom");
  }

  /** Looks for a class that the least version has added, because repackaged jars lose versions. */
  private static void require(
      String library, String least, String addedClass, Class<?> present, String bom) {
    try {
      Class.forName(addedClass, false, present.getClassLoader());
    } catch (ClassNotFoundException error) {
      String version = present.getPackage().getImplementationVersion();
      throw new IllegalStateException(
          "mq-client needs %s %s or later, but the class path has %s; import a newer %s first"
              .formatted(library, least, Objects.requireNonNullElse(version, "an older one"), bom));
    }
  }
}
