<!-- The jars of SpringChecks.java: mvn dependency:copy-dependencies -DoutputDirectory=DIRECTORY -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>checks</groupId>
  <artifactId>spring-checks</artifactId>
  <version>1</version>

  <dependencies>
    <dependency><groupId>org.springframework.amqp</groupId><artifactId>spring-rabbit</artifactId><version>3.2.8</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>1.7.36</version></dependency>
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
