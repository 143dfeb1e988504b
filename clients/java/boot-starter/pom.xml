<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>handfast</groupId>
    <artifactId>handfast-spring-boot-parent</artifactId>
    <version>0.1.4</version>
    <relativePath>../boot-parent</relativePath>
  </parent>
  <artifactId>handfast-spring-boot-starter</artifactId>

  <name>Handfast starter for Spring Boot 4</name>
  <description>Makes JMS listeners and sends commit together with the application's database</description>

  <dependencies>
    <dependency>
      <groupId>handfast</groupId>
      <artifactId>handfast-spring</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-jms</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-health</artifactId>
      <optional>true</optional>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <configuration>
          <archive>
            <manifestEntries>
              <Automatic-Module-Name>handfast.boot</Automatic-Module-Name>
            </manifestEntries>
          </archive>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
