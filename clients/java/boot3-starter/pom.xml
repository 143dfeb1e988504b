<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>handfast</groupId>
    <artifactId>handfast-spring-boot-parent</artifactId>
    <version>0.1.4</version>
    <relativePath>../boot-parent</relativePath>
  </parent>
  <artifactId>handfast-spring-boot3-starter</artifactId>

  <name>Handfast starter for Spring Boot 3</name>
  <description>The starter's classes and tests with the libraries of Spring Boot 3</description>

  <properties>
    <boot.version>3.5.6</boot.version>
  </properties>

  <dependencies>
    <dependency>
      <groupId>handfast</groupId>
      <artifactId>handfast-spring-boot-starter</artifactId>
      <version>${project.version}</version>
      <exclusions>
        <exclusion>
          <groupId>org.springframework</groupId>
          <artifactId>*</artifactId>
        </exclusion>
        <exclusion>
          <groupId>org.springframework.boot</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-jms</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-jdbc</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-actuator</artifactId>
      <optional>true</optional>
    </dependency>
  </dependencies>

  <build>
    <testSourceDirectory>../boot-starter/src/test/java</testSourceDirectory>
    <testResources>
      <testResource><directory>../boot-starter/src/test/resources</directory></testResource>
    </testResources>
    <plugins>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <configuration>
          <archive>
            <manifestEntries>
              <Automatic-Module-Name>handfast.boot3</Automatic-Module-Name>
            </manifestEntries>
          </archive>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
