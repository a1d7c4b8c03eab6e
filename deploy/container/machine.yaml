# One node on this machine, on the host's network, and optionally the agent for labels. See docs/guides/docker.md.
name: skein

x-common: &common
  image: ${SKEIN_IMAGE:-localhost/skein}
  pull_policy: never
  network_mode: host
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  logging: {driver: json-file, options: {max-size: 10m, max-file: "5"}}

services:
  node:
    <<: *common
    # This copy of skeind takes the capabilities from its file, so no-new-privileges must stay off.
    # Only its keeper retains NET_ADMIN and NET_RAW.
    entrypoint: [skeind-vip]
    cap_add: [NET_BIND_SERVICE, NET_ADMIN, NET_RAW]
    environment:
      SKEIN_CLUSTER_BIND: ${ADDRESS:?set it to this machine's IP address}:7946
      SKEIN_CLUSTER_BEAT_BIND: ${ADDRESS}:7948
      SKEIN_CLUSTER_JOIN: ${PEERS:?set it to ADDRESS:7946 of all machines, with commas}
      SKEIN_LISTEN_CLUSTER: ${ADDRESS}:7947
      SKEIN_LISTEN_HTTP: 0.0.0.0:80
      SKEIN_LISTEN_HTTPS: 0.0.0.0:443
      SKEIN_ADMIN_LISTEN: ${ADDRESS}:7980
      SKEIN_ADMIN_TLS_SHARED: "true"
      SKEIN_CONFINEMENT_LANDLOCK: "true"
      SKEIN_VIRTUAL_ADDRESSES_NETWORKS: ${VIRTUAL_NETWORKS:-}
    volumes:
      - data:/var/lib/skein
      - {type: bind, source: ./cluster.key, target: /etc/skein/cluster.key, read_only: true, bind: {create_host_path: false}}
    healthcheck:
      test: [CMD, curl, -sS, --fail-with-body, --unix-socket, /var/lib/skein/admin.sock, "http://localhost/readyz"]
      interval: 5s
      start_period: 1m
    stop_grace_period: 40s # longer than node.drainTimeout

  agent:
    <<: *common
    profiles: [agent]
    entrypoint: [skeinctl, docker]
    command: >-
      --namespace ${NAMESPACE:-apps} --machine-address ${ADDRESS}
      ${AGENT_OPTIONS:---entrypoint web=http --entrypoint websecure=https}
      --server ${SERVERS:-https://${ADDRESS}:7980}
    environment:
      SKEIN_TOKEN: ${TOKEN:-}
    # Only the agent gets the engine's socket. It has no access to the node's key, data or admin socket.
    volumes: ["${ENGINE_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock"]
    group_add: ["${ENGINE_GROUP:-10001}"]
    security_opt: ["no-new-privileges:true"]
    tmpfs: [/var/lib/skein] # or each run would leave an anonymous volume

volumes:
  data:
