<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>handfast</groupId>
    <artifactId>handfast-parent</artifactId>
    <version>0.1.4</version>
  </parent>
  <artifactId>handfast-rar</artifactId>
  <packaging>rar</packaging>

  <name>Handfast resource adapter</name>
  <description>The JMS provider for Jakarta EE servers</description>

  <dependencies>
    <dependency>
      <groupId>handfast</groupId>
      <artifactId>handfast-jms</artifactId>
      <version>${project.version}</version>
      <exclusions>
        <exclusion>
          <groupId>jakarta.jms</groupId>
          <artifactId>jakarta.jms-api</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>

  <build>
    <finalName>handfast</finalName>
    <plugins>
      <plugin>
        <artifactId>maven-rar-plugin</artifactId>
        <version>3.1.0</version>
        <configuration>
          <includeJar>false</includeJar>
          <!-- The jars of an earlier version would otherwise stay in the archive. -->
          <workDirectory>${project.build.directory}/${project.version}</workDirectory>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
