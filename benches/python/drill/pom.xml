<!-- Kafka's Java client, for Clients.java. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>benches</groupId>
  <artifactId>drill</artifactId>
  <version>1</version>

  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>4.3.0</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
