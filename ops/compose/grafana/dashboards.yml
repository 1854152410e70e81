apiVersion: 1
providers:
  - name: StreamBus
    type: file
    options:
      path: /etc/streambus/dashboards
