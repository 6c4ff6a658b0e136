<!-- RocketMQ's remoting client. For the older one: -Drocketmq.version=4.9.8 -Pacl -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>tests</groupId>
  <artifactId>remoting</artifactId>
  <version>1</version>

  <properties>
    <rocketmq.version>5.5.1</rocketmq.version>
  </properties>

  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client</artifactId><version>${rocketmq.version}</version></dependency>
  </dependencies>

  <profiles>
    <!-- Older clients have the hook that signs requests in a jar of its own. -->
    <profile>
      <id>acl</id>
      <dependencies>
        <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-acl</artifactId><version>${rocketmq.version}</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
