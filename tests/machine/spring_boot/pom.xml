<?xml version="1.0" encoding="UTF-8"?>
<!-- The jars that tests/machine/test_spring_boot.py runs with: a profile for each Spring Boot. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>kafka-strongbox</groupId>
  <artifactId>spring-boot-tests</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.yaml</groupId>
      <artifactId>snakeyaml</artifactId>
      <version>2.5</version>
    </dependency>
  </dependencies>
  <profiles>
    <profile>
      <!-- Before 3.4, Spring had another parser for placeholders. -->
      <id>boot3</id>
      <dependencies>
        <dependency>
          <groupId>org.springframework.boot</groupId>
          <artifactId>spring-boot-autoconfigure</artifactId>
          <version>3.3.13</version>
        </dependency>
        <dependency>
          <groupId>org.springframework.kafka</groupId>
          <artifactId>spring-kafka</artifactId>
          <version>3.2.10</version>
        </dependency>
      </dependencies>
    </profile>
    <profile>
      <id>boot4</id>
      <dependencies>
        <dependency>
          <groupId>org.springframework.boot</groupId>
          <artifactId>spring-boot-autoconfigure</artifactId>
          <version>4.2.0</version>
        </dependency>
        <dependency>
          <groupId>org.springframework.boot</groupId>
          <artifactId>spring-boot-kafka</artifactId>
          <version>4.2.0</version>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
