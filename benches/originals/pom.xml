<!-- Kafka's broker, its client and its tools. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>benches</groupId>
  <artifactId>originals</artifactId>
  <version>1</version>

  <properties>
    <kafka>4.3.0</kafka>
  </properties>

  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
