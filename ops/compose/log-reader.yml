# Reads the nodes' logs from Docker's files, and sends them to the Collector.
receivers:
  filelog:
    include: [/containers/*/*-json.log]
    include_file_name: false
    start_at: beginning
    retry_on_failure: {enabled: true}
    operators:
      - {id: docker, type: json_parser, parse_to: body, on_error: drop_quiet}
      # The folder has the logs of all containers. Only the nodes' lines have this variable.
      - {type: filter, expr: 'body.attrs?.STREAMBUS_NODE__ID == nil'}
      - {type: add, field: 'resource["service.name"]', value: streambus}
      - {id: node, type: move, from: body.attrs.STREAMBUS_NODE__ID, to: 'resource["service.instance.id"]'}
      - {type: time_parser, parse_from: body.time, layout_type: gotime, layout: &time "2006-01-02T15:04:05.999999999Z"}
      - {id: line, type: move, from: body.log, to: body}
      # The banner is no JSON, and keeps Docker's time.
      - type: regex_parser
        if: 'body startsWith "{\"timestamp\""'
        regex: '^\{"timestamp":"(?P<timestamp>[^"]+)","level":"(?P<level>\w+)"'
        timestamp: {parse_from: attributes.timestamp, layout_type: gotime, layout: *time}
        severity: {parse_from: attributes.level}
processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: 200
exporters:
  otlp:
    endpoint: collector:4317
    tls:
      insecure: true
service:
  pipelines:
    logs:
      receivers: [filelog]
      processors: [memory_limiter]
      exporters: [otlp]
