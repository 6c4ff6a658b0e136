<!-- RocketMQ's client, whose jar has its own libraries inside. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>tests</groupId>
  <artifactId>rocketmq</artifactId>
  <version>1</version>

  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client-java</artifactId><version>5.2.2</version></dependency>
  </dependencies>
</project>
