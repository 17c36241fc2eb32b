# One node of a three-machine cluster. Use the same file and the same .env on each machine:
#
#   AERODB_PEERS=db1,db2,db3
#   AERODB_HTTPS_DOMAIN=db.example.com
#
# /etc/aerodb on the host must contain the node's certificate (certs) and the cluster's service key
# (service-key). See docs/operations/three-machines.md.
name: aerodb

services:
  node:
    image: ${AERODB_IMAGE:-aerodb}
    network_mode: host
    # Restart after any exit, which lets the node repair damaged data, and after a reboot.
    restart: unless-stopped
    # Allow time to drain in-flight requests.
    stop_grace_period: 60s
    environment:
      AERODB_PEERS: ${AERODB_PEERS:?set the host names in .env, such as AERODB_PEERS=db1,db2,db3}
      AERODB_HTTPS_DOMAIN: ${AERODB_HTTPS_DOMAIN:?set the domain of the cluster in .env, such as AERODB_HTTPS_DOMAIN=db.example.com}
      # Optional. Let's Encrypt sends no expiry warnings.
      AERODB_HTTPS_EMAIL: ${AERODB_HTTPS_EMAIL:-}
      AERODB_HTTP_ADDR: 0.0.0.0:443
      AERODB_PEER_ADDR: 0.0.0.0:7500
      # To accept PostgreSQL connections, set it to 0.0.0.0:5432 in .env.
      AERODB_POSTGRES_ADDR:
      AERODB_CERT_DIR: /etc/aerodb/certs
      AERODB_SERVICE_KEY_FILE: /etc/aerodb/service-key
      # Needed only for Vault: the output of `openssl rand -hex 32`. Keep a copy.
      AERODB_VAULT_KEY: ${AERODB_VAULT_KEY:-}
      # For commands: docker compose -f three-machines.yaml exec node aerodb cluster status
      AERODB_URL: https://${AERODB_HTTPS_DOMAIN}
      AERODB_TOKEN_FILE: /etc/aerodb/service-key
    volumes:
      - data:/var/lib/aerodb
      - /etc/aerodb:/etc/aerodb:ro
    # The node is the user aerodb, and may use ports 80 and 443. Docker gives such rights to root only,
    # so setpriv hands this one on. Files that only root and its group may read are the node's, too.
    user: root
    entrypoint:
      - setpriv
      - --reuid=aerodb
      - --regid=aerodb
      - --groups=0
      - --inh-caps=-all,+net_bind_service
      - --ambient-caps=-all,+net_bind_service
      - --bounding-set=-all,+net_bind_service
      - aerodb
    command: [server]
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE, SETGID, SETPCAP, SETUID]
    security_opt: ["no-new-privileges:true"]
    ulimits:
      nofile: 1048576

volumes:
  data:
