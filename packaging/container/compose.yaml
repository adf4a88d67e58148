# A cluster of three nodes. Clients on this machine connect to port 7001, 7002 or 7003, and any of them serves every key.
#
#   export KVORUM_PASSWORD=$(openssl rand -hex 20) KVORUM_CLUSTER_SECRET=$(openssl rand -hex 20)
#   docker compose --file packaging/container/compose.yaml up --wait

name: kvorum

x-node: &node
  build:
    context: ../..
    dockerfile: packaging/container/Containerfile
  restart: unless-stopped
  stop_grace_period: 2m
  ulimits:
    nofile: 65536
  configs:
    - source: cluster
      target: /etc/kvorum/conf.d/cluster.conf

services:
  kvorum-1:
    <<: *node
    command: [/etc/kvorum/kvorum.conf, --cluster-announce-ip, kvorum-1]
    ports: ['127.0.0.1:7001:6379']
    volumes: ['data-1:/data']
  kvorum-2:
    <<: *node
    command: [/etc/kvorum/kvorum.conf, --cluster-announce-ip, kvorum-2]
    ports: ['127.0.0.1:7002:6379']
    volumes: ['data-2:/data']
  kvorum-3:
    <<: *node
    command: [/etc/kvorum/kvorum.conf, --cluster-announce-ip, kvorum-3]
    ports: ['127.0.0.1:7003:6379']
    volumes: ['data-3:/data']

configs:
  cluster:
    content: |
      requirepass "${KVORUM_PASSWORD:?set it to the password of your clients}"
      cluster-secret "${KVORUM_CLUSTER_SECRET:?set it to a long random text}"
      join kvorum-1:6379,kvorum-2:6379,kvorum-3:6379
      cluster-bootstrap yes

volumes:
  data-1:
  data-2:
  data-3:
