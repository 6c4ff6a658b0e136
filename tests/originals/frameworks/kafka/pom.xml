<!-- Kafka's broker, which is the original of the differential test, with its tools, Kafka Streams and MirrorMaker 2. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>checks</groupId>
  <artifactId>kafka</artifactId>
  <version>1</version>

  <properties>
    <kafka>4.3.0</kafka>
  </properties>

  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-streams</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>connect-mirror</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
