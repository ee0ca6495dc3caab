<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>kafka-strongbox</groupId>
    <artifactId>messages-parent</artifactId>
    <version>${revision}</version>
  </parent>
  <artifactId>messages-bench</artifactId>
  <name>kafka-strongbox: how fast messages are encrypted</name>

  <dependencies>
    <dependency>
      <groupId>kafka-strongbox</groupId>
      <artifactId>kafka-strongbox-messages</artifactId>
    </dependency>
    <dependency>
      <groupId>kafka-strongbox</groupId>
      <artifactId>kafka-strongbox-messages-age</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>com.google.crypto.tink</groupId>
      <artifactId>tink</artifactId>
      <version>1.24.0</version>
    </dependency>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>aws-encryption-sdk-java</artifactId>
      <version>3.0.2</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-nop</artifactId>
      <version>1.7.36</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <configuration>
          <!-- Other libraries' classes name annotations that they do not ship. -->
          <failOnWarning>false</failOnWarning>
          <compilerArgs combine.self="override"/>
        </configuration>
      </plugin>
      <plugin>
        <groupId>org.codehaus.mojo</groupId>
        <artifactId>exec-maven-plugin</artifactId>
        <version>3.8.1</version>
        <executions>
          <execution>
            <phase>verify</phase>
            <goals>
              <goal>exec</goal>
            </goals>
            <configuration>
              <executable>java</executable>
              <classpathScope>test</classpathScope> <!-- provided and runtime -->
              <arguments>
                <argument>-cp</argument>
                <classpath/>
                <argument>strongbox.messages.Bench</argument>
              </arguments>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
