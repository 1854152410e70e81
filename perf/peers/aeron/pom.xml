<?xml version="1.0" encoding="UTF-8"?>
<!-- Aeron's own jar, for the Archive that our broker is compared with. Nothing here is shipped. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>streambus</groupId>
  <artifactId>aeron-to-compare-with</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.aeron</groupId>
      <artifactId>aeron-all</artifactId>
      <version>1.51.0</version>
    </dependency>
  </dependencies>
</project>
