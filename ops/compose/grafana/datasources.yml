apiVersion: 1
datasources:
  - name: Prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
  - name: Jaeger
    type: jaeger
    access: proxy
    url: http://jaeger:16686
  # These two answer only with their profiles.
  - name: Loki
    type: loki
    access: proxy
    url: http://loki:3100
  - name: Zipkin
    type: zipkin
    access: proxy
    url: http://zipkin:9411
