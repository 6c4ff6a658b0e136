<!-- RocketMQ's starter, with the Spring Boot and the remoting client that it depends on. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>tests</groupId>
  <artifactId>remoting-spring</artifactId>
  <version>1</version>

  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-spring-boot-starter</artifactId><version>2.3.6</version></dependency>
  </dependencies>
</project>
