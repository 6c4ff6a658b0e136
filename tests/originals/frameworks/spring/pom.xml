<!-- The jars of SpringChecks.java: mvn dependency:copy-dependencies -DoutputDirectory=DIRECTORY -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>checks</groupId>
  <artifactId>spring-checks</artifactId>
  <version>1</version>

  <dependencies>
    <!-- From Spring Boot 4.2, spring-boot-starter-amqp is a client of AMQP 1.0, which mq does not support. -->
    <dependency>
      <groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-rabbitmq</artifactId><version>4.2.0</version>
      <exclusions>
        <exclusion><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-logging</artifactId></exclusion>
      </exclusions>
    </dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>2.0.20</version></dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
