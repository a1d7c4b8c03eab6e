# Settings of one node: skeind --config skein.yaml. Each setting is also a flag (--node.name r1) and
# a variable (SKEIN_NODE_NAME=r1). Flags override variables, which override this file. Unknown keys
# are errors. `skeind --check --config skein.yaml` validates the file without starting the node.

node:
  name: r1                          # unique in the cluster (default: the host name)
  labels: {zone: a}
  dataDir: /var/lib/skein           # identity and every object; survives restarts
  workers: 0                        # traffic threads; 0: one per CPU
  capacity: 1                       # weight in Shards: 2 gets twice as many hosts as 1

listen:
  http: ["0.0.0.0:80"]
  https: ["0.0.0.0:443"]            # TLS termination and passthrough; [] disables both
  tcp: ["0.0.0.0"]                  # addresses on which TcpRoutes and UdpRoutes listen
  cluster: "0.0.0.0:7947"           # traffic that other nodes forward to this one (TCP)
  proxyProtocol: {trusted: []}      # networks of balancers that send a PROXY header, e.g. 10.0.0.0/24

cluster:
  bind: "0.0.0.0:7946"              # gossip (UDP and TCP)
  beatBind: "0.0.0.0:7947"          # heartbeats for virtual addresses (UDP)
  advertise: "10.0.0.1:7946"        # where the other nodes reach this one
  join: ["10.0.0.2:7946"]           # any members; empty: the first node of a new cluster
  ownerJoin: 30s                    # how long a node must be ready before Shards assign it hosts
  ownerLoss: 30s                    # how long a node must be dead before its hosts are reassigned
  adaptiveBytes: 67108864           # memory for the hosts that this node adopts in Adaptive Shards
  adaptiveWindow: 1m                # the period over which their traffic is measured
  keyFile: /etc/skein/cluster.key   # the same on every node: skeinctl keygen --out cluster.key

virtualAddresses:
  networks: [10.0.0.96/28]          # the node takes no virtual address outside these
  # For a cloud, whose API must move the address (docs/guides/networks.md):
  # command: [/etc/skein/move-address]   # gets gain or loss, the name, the address and the term
  # commandTimeout: 30s

# For DNS-01 with a hosted DNS service (docs/guides/acme-dns.md).
# acme:
#   dnsCommand: [/etc/skein/dns-hook]   # gets present or cleanup, the name and the value

admin:
  unix: /run/skein/admin.sock       # file permissions control access
  listen: "127.0.0.1:7980"          # without tls: loopback only, and every local user is an admin
  # With TLS it may be "0.0.0.0:7980": every request needs a token (skeinctl token create).
  # tls:
  #   certificate: /etc/skein/admin.pem
  #   key: /etc/skein/admin.key
  #   clientCa: /etc/skein/operators-ca.pem   # also accept client certificates from this CA
  #   clientRole: viewer                      # viewer | editor | admin

confinement:
  landlock: true                    # limit the files that the node can open

log:
  level: info                       # debug | info | warn | error
  format: json                      # json | text
  access: off                       # off | stdout | a path
  accessFormat: json                # json | combined
