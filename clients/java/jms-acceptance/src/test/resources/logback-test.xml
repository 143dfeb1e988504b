<!-- Without this file Artemis logs each message, which would distort the benchmark. -->
<configuration>
  <appender name="console" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{HH:mm:ss.SSS} %level %logger{0}: %msg%n</pattern></encoder>
  </appender>
  <logger name="org.apache.activemq" level="ERROR"/>
  <root level="WARN"><appender-ref ref="console"/></root>
</configuration>
