# Takes traces, metrics and logs over OTLP, from the nodes and from your applications.
receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 0.0.0.0:4317
      http:
        endpoint: 0.0.0.0:4318
processors:
  # It refuses data above 300 MiB, well before the container's 512 MiB. It comes first in each
  # pipeline, so that the sender sees the refusal.
  memory_limiter:
    check_interval: 1s
    limit_mib: 400
    spike_limit_mib: 100
  # Jaeger and Loki refuse messages of several megabytes.
  batch:
    send_batch_size: 1024
    send_batch_max_size: 1024
exporters:
  otlp:
    endpoint: jaeger:4317
    tls:
      insecure: true
  prometheus:
    endpoint: 0.0.0.0:8889
  # These two run only with their profiles. Long retries or queues for an absent one would fill the
  # memory, and the limiter would then stop all pipelines.
  zipkin:
    endpoint: http://zipkin:9411/api/v2/spans
    retry_on_failure: {enabled: false}
    sending_queue: {queue_size: 20}
  otlphttp/loki:
    endpoint: http://loki:3100/otlp
    # Long enough for Loki's start.
    retry_on_failure: {max_elapsed_time: 1m}
    sending_queue: {queue_size: 50}
service:
  telemetry:
    logs:
      # An absent Zipkin fails each batch.
      disable_stacktrace: true
      sampling: {enabled: true, tick: 10m, initial: 3, thereafter: 1000}
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlp, zipkin]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [prometheus]
    logs:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlphttp/loki]
