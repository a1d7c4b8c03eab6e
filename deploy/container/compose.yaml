# Three nodes on one machine. In this folder:
#   docker compose build && docker compose up -d
#   docker compose exec r1 skeinctl cluster
name: skein

x-node: &node
  image: localhost/skein
  pull_policy: never
  depends_on:
    keygen: {condition: service_completed_successfully}
  environment:
    SKEIN_CLUSTER_JOIN: r1:7946,r2:7946,r3:7946
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  stop_grace_period: 40s # longer than node.drainTimeout

services:
  keygen:
    image: localhost/skein
    build: {context: ../.., dockerfile: deploy/container/Containerfile}
    entrypoint: [sh, -c, "test -e /etc/skein/cluster.key || skeinctl keygen --out /etc/skein/cluster.key"]
    volumes: ["key:/etc/skein"]
  r1:
    <<: *node
    hostname: r1
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:8441:8443", "127.0.0.1:8441:8443/udp"]
    volumes: ["key:/etc/skein:ro", "r1:/var/lib/skein"]
  r2:
    <<: *node
    hostname: r2
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:8442:8443", "127.0.0.1:8442:8443/udp"]
    volumes: ["key:/etc/skein:ro", "r2:/var/lib/skein"]
  r3:
    <<: *node
    hostname: r3
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:8443:8443", "127.0.0.1:8443:8443/udp"]
    volumes: ["key:/etc/skein:ro", "r3:/var/lib/skein"]

volumes:
  key:
  r1:
  r2:
  r3:
