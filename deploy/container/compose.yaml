# Three nodes on one machine. See docs/start/containers.md.
name: skein

x-node: &node
  image: ${SKEIN_IMAGE:-localhost/skein}
  pull_policy: never
  depends_on:
    keygen: {condition: service_completed_successfully}
  environment: &environment
    SKEIN_CLUSTER_JOIN: r1:7946,r2:7946,r3:7946
    SKEIN_ADMIN_LISTEN: 0.0.0.0:7980 # with TLS, every client needs a token
    SKEIN_ADMIN_TLS_SHARED: "true"
    SKEIN_CONFINEMENT_LANDLOCK: "true"
  healthcheck:
    test: [CMD, curl, -sS, --fail-with-body, --unix-socket, /var/lib/skein/admin.sock, "http://localhost/readyz"]
    interval: 5s
    start_period: 1m
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  logging: {driver: json-file, options: {max-size: 10m, max-file: "5"}}
  stop_grace_period: 40s # longer than node.drainTimeout

services:
  keygen:
    image: ${SKEIN_IMAGE:-localhost/skein}
    pull_policy: never
    build: {context: ../.., dockerfile: deploy/container/Containerfile}
    entrypoint: [sh, -c, "test -e /etc/skein/cluster.key || skeinctl keygen --out /etc/skein/cluster.key"]
    volumes: ["key:/etc/skein"]
    tmpfs: [/var/lib/skein] # or each run would leave an anonymous volume
  r1:
    <<: *node
    hostname: r1
    environment: {<<: *environment, SKEIN_LISTEN_PUBLIC_PORTS: "8080:8081,8443:8441"}
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:8441:8443", "127.0.0.1:8441:8443/udp", "127.0.0.1:7981:7980"]
    volumes: ["key:/etc/skein:ro", "r1:/var/lib/skein"]
  r2:
    <<: *node
    hostname: r2
    environment: {<<: *environment, SKEIN_LISTEN_PUBLIC_PORTS: "8080:8082,8443:8442"}
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:8442:8443", "127.0.0.1:8442:8443/udp", "127.0.0.1:7982:7980"]
    volumes: ["key:/etc/skein:ro", "r2:/var/lib/skein"]
  r3:
    <<: *node
    hostname: r3
    environment: {<<: *environment, SKEIN_LISTEN_PUBLIC_PORTS: "8080:8083,8443:8443"}
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:8443:8443", "127.0.0.1:8443:8443/udp", "127.0.0.1:7983:7980"]
    volumes: ["key:/etc/skein:ro", "r3:/var/lib/skein"]

volumes:
  key:
  r1:
  r2:
  r3:
