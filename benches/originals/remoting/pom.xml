<!-- RocketMQ's remoting client. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>benches</groupId>
  <artifactId>remoting</artifactId>
  <version>1</version>

  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client</artifactId><version>5.5.1</version></dependency>
  </dependencies>
</project>
