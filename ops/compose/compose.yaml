# Three nodes with Prometheus, Grafana, Jaeger and the OpenTelemetry Collector, for trying things out.
# The profiles `loki` and `zipkin` add those two.
# Nothing here has a login, so every port is published on loopback only. See ops/manual/monitoring.md.
name: streambus

x-settings: &settings
  STREAMBUS_DATA__DIR: /var/lib/streambus/data
  STREAMBUS_NODE__CORES: "2"
  STREAMBUS_CLUSTER__SEEDS: node-0:9093,node-1:9093,node-2:9093
  STREAMBUS_ADMIN__ADDRESS: 0.0.0.0:9644
  # Other containers connect to node-N:9092, and then to each core.
  STREAMBUS_LISTENERS__MAIN__HOST: 0.0.0.0
  STREAMBUS_LISTENERS__MAIN__ADVERTISE: core
  # This machine has one published port for each node.
  STREAMBUS_LISTENERS__OUTSIDE__HOST: 0.0.0.0
  STREAMBUS_LISTENERS__OUTSIDE__PORT: "19092"
  STREAMBUS_LISTENERS__OUTSIDE__ADVERTISE: node
  STREAMBUS_LISTENERS__OUTSIDE__ADVERTISED_HOST: 127.0.0.1
  STREAMBUS_TRACING__EXPORTER: otlp-grpc
  STREAMBUS_TRACING__ENDPOINT: http://collector:4317
  STREAMBUS_TRACING__SAMPLER: ratio
  STREAMBUS_TRACING__RATIO: "0.01"

x-node: &node
  image: ${STREAMBUS_IMAGE:-streambus:0.6.0}
  command: [start]
  mem_limit: 1g
  # Longer than shutdown.drain_timeout_ms.
  stop_grace_period: 20s
  ulimits: {nofile: 65536}
  # The log reader finds a node's lines by this variable.
  logging:
    driver: json-file
    options: {env: STREAMBUS_NODE__ID, max-size: 50m, max-file: "2"}

services:
  node-0:
    <<: *node
    environment:
      <<: *settings
      STREAMBUS_NODE__ID: "0"
      STREAMBUS_CLUSTER__ADDRESS: node-0:9093
      STREAMBUS_LISTENERS__MAIN__ADVERTISED_HOST: node-0
      STREAMBUS_LISTENERS__OUTSIDE__ADVERTISED_PORT: "9092"
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:9644:9644"]
    volumes: ["node-0:/var/lib/streambus"]

  node-1:
    <<: *node
    environment:
      <<: *settings
      STREAMBUS_NODE__ID: "1"
      STREAMBUS_CLUSTER__ADDRESS: node-1:9093
      STREAMBUS_LISTENERS__MAIN__ADVERTISED_HOST: node-1
      STREAMBUS_LISTENERS__OUTSIDE__ADVERTISED_PORT: "9192"
    ports: ["127.0.0.1:9192:19092", "127.0.0.1:9744:9644"]
    volumes: ["node-1:/var/lib/streambus"]

  node-2:
    <<: *node
    environment:
      <<: *settings
      STREAMBUS_NODE__ID: "2"
      STREAMBUS_CLUSTER__ADDRESS: node-2:9093
      STREAMBUS_LISTENERS__MAIN__ADVERTISED_HOST: node-2
      STREAMBUS_LISTENERS__OUTSIDE__ADVERTISED_PORT: "9292"
    ports: ["127.0.0.1:9292:19092", "127.0.0.1:9844:9644"]
    volumes: ["node-2:/var/lib/streambus"]

  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../alerts/streambus.rules.yml:/etc/prometheus/streambus.rules.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/streambus/dashboards/overview.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/streambus.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/streambus.yml:ro
      - ../dashboards:/etc/streambus/dashboards:ro
    depends_on: [prometheus, jaeger]

  collector:
    image: otel/opentelemetry-collector:0.135.0
    command: [--config=/etc/otelcol/config.yaml]
    mem_limit: 512m
    # Clients on this machine can send their own spans, metrics and logs.
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]
    volumes: ["./collector.yml:/etc/otelcol/config.yaml:ro"]
    depends_on: [jaeger]

  jaeger:
    image: jaegertracing/jaeger:2.10.0
    ports: ["127.0.0.1:16686:16686"]

  zipkin:
    profiles: [zipkin]
    image: openzipkin/zipkin:3.5.1
    environment:
      # It keeps spans in its heap, which is small by default.
      JAVA_OPTS: -Xmx512m
      MEM_MAX_SPANS: "100000"
    ports: ["127.0.0.1:9411:9411"]

  loki:
    profiles: [loki]
    # The image's own settings accept OTLP, and store below /loki.
    image: grafana/loki:3.5.5
    command: [-config.file=/etc/loki/local-config.yaml, -reporting.enabled=false]
    ports: ["127.0.0.1:3100:3100"]
    volumes: ["loki:/loki"]

  log-reader:
    profiles: [loki]
    image: otel/opentelemetry-collector-contrib:0.135.0
    command: [--config=/etc/otelcol/config.yaml]
    mem_limit: 384m
    # Only root may read Docker's logs. So this is a container of its own, without a port.
    user: "0"
    cap_drop: [ALL]
    volumes:
      - ./log-reader.yml:/etc/otelcol/config.yaml:ro
      - ${DOCKER_DATA_ROOT:-/var/lib/docker}/containers:/containers:ro
    depends_on: [collector, loki]

volumes:
  node-0:
  node-1:
  node-2:
  prometheus:
  loki:
