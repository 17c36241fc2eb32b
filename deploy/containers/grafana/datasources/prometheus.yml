# The Prometheus of compose.yaml, which shares the nodes' network.
apiVersion: 1
datasources:
  - name: Prometheus
    type: prometheus
    access: proxy
    url: http://network:9090
    isDefault: true
