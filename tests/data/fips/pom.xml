<?xml version="1.0" encoding="UTF-8"?>
<!-- Bouncy Castle FIPS, for tests. checksums.sha512 pins the jars. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>strongbox.tests</groupId>
  <artifactId>bouncy-castle-fips</artifactId>
  <version>1</version>
  <packaging>pom</packaging>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.6.1</version>
        <executions>
          <execution>
            <phase>package</phase>
            <goals><goal>copy</goal></goals>
            <configuration>
              <outputDirectory>${libs}</outputDirectory>
              <artifactItems>
                <artifactItem><groupId>org.bouncycastle</groupId><artifactId>bc-fips</artifactId><version>2.1.1</version></artifactItem>
                <artifactItem><groupId>org.bouncycastle</groupId><artifactId>bctls-fips</artifactId><version>2.1.20</version></artifactItem>
                <artifactItem><groupId>org.bouncycastle</groupId><artifactId>bcutil-fips</artifactId><version>2.1.4</version></artifactItem>
              </artifactItems>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
