# Only `domain` is required.

# Three Kubernetes node names from `kubectl get nodes`. If empty, any three nodes are used.
machines: []
# The domain that resolves to the service, such as db.example.com. The cluster gets its certificate from
# Let's Encrypt and renews it.
domain: ""
# The contact email address for the ACME account. Let's Encrypt sends no expiry warnings; the
# `certificate_not_ordered` alert reports failed renewals.
email: ""

# Build the image with deploy/containers/Dockerfile and push it to your registry.
image:
  repository: aerodb
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Each node's persistent volume. It is kept when the release is uninstalled.
storage:
  size: 20Gi
  # Defaults to the cluster's default storage class.
  className: ""

# Without a memory limit, a node sizes its budgets for the whole machine.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# The client-facing service, on ports 80 and 443.
service:
  type: LoadBalancer
  # Also accept PostgreSQL connections on port 5432, with TLS.
  postgres: false
  # Local preserves client IP addresses, which rate limits depend on, but only machines that run a
  # pod accept traffic. Cluster accepts it on every machine and hides the addresses. If empty, a new
  # service gets Local and an existing one keeps its policy.
  externalTrafficPolicy: ""
  # With Local, how long a terminating pod keeps serving. It must exceed the time that the load
  # balancer's health check takes to fail.
  deregistrationSeconds: 30
  annotations: {}

# An existing secret with tls.crt and tls.key, for example from cert-manager. If set, the cluster
# does not request a certificate, and `email` is ignored.
httpsSecret: ""
# An existing secret with the key `service-key`. By default, one is generated on installation.
serviceKeySecret: ""
# An existing secret with the key `vault-key`, from `openssl rand -hex 32`. Only Vault needs it.
# Backups do not contain it, so keep a copy.
vaultKeySecret: ""
# An existing secret with the node certificates: ca.crt, and node-N.crt and node-N.key for N = 0 to
# 2, as created by `aerodb cert node` for RELEASE-N.RELEASE-nodes. By default, certificates that are
# valid for ten years are generated on installation.
certificatesSecret: ""

# Additional environment variables, as strings: AERODB_* for `aerodb server` settings and OTEL_* for
# tracing, such as {AERODB_ZONE: a, OTEL_EXPORTER_OTLP_ENDPOINT: "http://collector:4318"}
env: {}

# For an existing Prometheus and Grafana, such as those of kube-prometheus-stack.
monitoring:
  # Scrape every node. Requires the Prometheus Operator.
  podMonitor: false
  # The labels by which Prometheus selects the PodMonitor, such as {release: kube-prometheus-stack}.
  labels: {}
  # Clusters that share a Prometheus need different job names. The alert rules expect `aerodb`.
  job: aerodb
  # If a private CA issued the domain's certificate: {ca: {secret: {name: my-ca, key: ca.crt}}}
  tlsConfig: {}
  # Create a ConfigMap with the dashboard, which Grafana's sidecar loads.
  grafanaDashboard: false

# Run each node on a different machine, to survive the loss of one. Set to false only for testing.
spread: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
