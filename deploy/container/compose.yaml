# A control plane and a worker, with ClickHouse, Prometheus and Grafana beside them:
#   podman compose -f deploy/container/compose.yaml up --build       or docker compose
#   podman compose -f deploy/container/compose.yaml exec control entropy run -- echo hello
# More workers: --scale worker=3. The console is at https://127.0.0.1:7600, whose authority no
# browser knows; exec control cat /var/lib/entropy/admin.token prints the token that it asks for.
# Grafana is at http://127.0.0.1:3000 (admin, admin).
# Jobs run on the network "jobs", where they reach only the control plane. Keep servers with weak passwords off it.
x-entropy: &entropy
  image: entropy
  init: true
  restart: unless-stopped

services:
  control:
    <<: *entropy
    build: {context: ../.., dockerfile: deploy/container/Containerfile}
    command: [control, --data, /var/lib/entropy, --listen, "0.0.0.0:7600",
      --clickhouse, "clickhouse://entropy@clickhouse:9000", --clickhouse-password-file, /run/clickhouse-password]
    ports: ["127.0.0.1:7600:7600"]
    volumes: ["control:/var/lib/entropy", "./clickhouse-password:/run/clickhouse-password:ro"]
    networks: [default, jobs, ledger]
    depends_on: [clickhouse]
    healthcheck: {test: [CMD, entropy, status], interval: 5s, start_period: 60s}

  # Hands the others what they need of the control plane's directory, and no more: jobs run
  # beside what the worker sees.
  keys:
    image: entropy
    entrypoint: [/bin/sh, -euc]
    command:
      - |
        install -m 0600 /var/lib/entropy/worker.token /keys/worker/token
        install -m 0644 /var/lib/entropy/ca.pem /keys/prometheus/ca.pem
        [ -s /keys/prometheus/token ] || entropy --server https://control:7600 --token-file /var/lib/entropy/admin.token user add prometheus --role viewer >/keys/prometheus/token
        chmod 0644 /keys/prometheus/token
    volumes: ["control:/var/lib/entropy:ro", "worker-keys:/keys/worker", "prometheus-keys:/keys/prometheus"]
    depends_on: {control: {condition: service_healthy}}

  worker:
    <<: *entropy
    command: [worker, --data, /var/lib/entropy, --server, "https://control:7600", --token-file, /keys/token]
    volumes: ["worker-keys:/keys:ro"]
    networks: [jobs]
    depends_on: {keys: {condition: service_completed_successfully}}

  clickhouse:
    image: docker.io/clickhouse/clickhouse-server:25.8
    environment: {CLICKHOUSE_USER: entropy, CLICKHOUSE_PASSWORD_FILE: /run/clickhouse-password, CLICKHOUSE_DEFAULT_ACCESS_MANAGEMENT: "1"}
    volumes: ["clickhouse:/var/lib/clickhouse", "./clickhouse-password:/run/clickhouse-password:ro"]
    networks: [ledger]
    ulimits: {nofile: 262144}
    restart: unless-stopped

  prometheus:
    image: docker.io/prom/prometheus:v3.5.0
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/entropy.rules.yml:/etc/prometheus/entropy.rules.yml:ro
      - prometheus-keys:/keys:ro
      - prometheus:/prometheus
    depends_on: {keys: {condition: service_completed_successfully}}
    restart: unless-stopped

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana.yaml:/etc/grafana/provisioning/datasources/entropy.yaml:ro
      - ./grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/entropy.yaml:ro
      - ../grafana/entropy.json:/var/lib/grafana/dashboards/entropy.json:ro
      - grafana:/var/lib/grafana
    restart: unless-stopped

networks: {default: , jobs: , ledger: {internal: true}}
volumes: {control: , worker-keys: , prometheus-keys: , clickhouse: , prometheus: , grafana: }
