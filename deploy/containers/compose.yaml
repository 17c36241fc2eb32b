# A three-node cluster on one machine, for evaluation:
#
#   export AERODB_SERVICE_KEY=$(openssl rand -hex 32)
#   docker compose -f deploy/containers/compose.yaml up
#
# Without TLS, nodes can communicate only over loopback addresses, so all three share the network
# of an idle container. Clients use ports 7401 to 7403 of this machine. To try a failover:
#
#   docker compose -f deploy/containers/compose.yaml stop node1
#
# To add Prometheus, and Grafana at http://127.0.0.1:3000:
#
#   docker compose -f deploy/containers/compose.yaml --profile monitoring up
name: aerodb

x-node: &node
  image: ${AERODB_IMAGE:-aerodb}
  command: server
  network_mode: service:network
  restart: on-failure
  stop_grace_period: 60s
  ulimits:
    nofile: 1048576

x-environment: &environment
  AERODB_SERVICE_KEY: ${AERODB_SERVICE_KEY:?set it to the service key}
  # Needed only for Vault: the output of `openssl rand -hex 32`. Keep a copy.
  AERODB_VAULT_KEY: ${AERODB_VAULT_KEY:-}
  AERODB_PEERS: 1=127.0.0.1:7501,2=127.0.0.1:7502,3=127.0.0.1:7503

services:
  # A network namespace is lost when its owner stops, so no node may own it.
  network:
    image: ${AERODB_IMAGE:-aerodb}
    entrypoint: [sleep, infinity]
    # As PID 1, sleep would ignore SIGTERM.
    init: true
    restart: on-failure
    ports:
      - 127.0.0.1:7401-7403:7401-7403

  node1:
    <<: *node
    environment:
      <<: *environment
      AERODB_NODE_ID: 1
      AERODB_HTTP_ADDR: 0.0.0.0:7401
      AERODB_ADVERTISE_HTTP: 127.0.0.1:7401
      AERODB_PEER_ADDR: 127.0.0.1:7501
    volumes: [node1:/var/lib/aerodb]

  node2:
    <<: *node
    environment:
      <<: *environment
      AERODB_NODE_ID: 2
      AERODB_HTTP_ADDR: 0.0.0.0:7402
      AERODB_ADVERTISE_HTTP: 127.0.0.1:7402
      AERODB_PEER_ADDR: 127.0.0.1:7502
    volumes: [node2:/var/lib/aerodb]

  node3:
    <<: *node
    environment:
      <<: *environment
      AERODB_NODE_ID: 3
      AERODB_HTTP_ADDR: 0.0.0.0:7403
      AERODB_ADVERTISE_HTTP: 127.0.0.1:7403
      AERODB_PEER_ADDR: 127.0.0.1:7503
    volumes: [node3:/var/lib/aerodb]

  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [monitoring]
    network_mode: service:network
    restart: on-failure
    volumes:
      - ../monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.1
    profiles: [monitoring]
    restart: on-failure
    ports:
      - 127.0.0.1:3000:3000
    environment:
      # Read-only, like /metrics. Signing in is disabled, so the default password grants nothing.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/aerodb.json
    volumes:
      - ./grafana/datasources:/etc/grafana/provisioning/datasources:ro
      - ./grafana/dashboards:/etc/grafana/provisioning/dashboards:ro
      # The file is in the chart because Helm cannot read files outside it.
      - ../chart/files/grafana-dashboard.json:/etc/grafana/dashboards/aerodb.json:ro

volumes:
  node1:
  node2:
  node3:
  prometheus:
