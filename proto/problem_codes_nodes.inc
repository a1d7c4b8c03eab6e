/* Problems of nodes, of the links between them, and of the services that they use. */
X(NodeDown, NodeDown, CRITICAL, PROBLEM_IS_EVIDENT,
  "A member has stopped responding without leaving the cluster.",
  "Start the node or repair its network. If it is gone for good, run `skeinctl forget NODE`.")
X(NodeIsolated, NodeDown, CRITICAL, PROBLEM_IS_EVIDENT,
  "A node reaches none of the other members.",
  "Repair its network. If the other nodes are down, start them.")
X(NodeStopped, NodeDown, WARNING, 0,
  "A node was stopped without a drain. It is a notice for ten minutes, unless its upgrade had failed.",
  "Start it. If it is meant to stay off, run `skeinctl drain NODE` or `skeinctl forget NODE`.")
X(NodeUnreachable, NodeDown, WARNING, 0, "Gossip with a running node fails over UDP or TCP.",
  "Allow the port of `cluster.bind` for UDP and TCP between all nodes, and check "
  "`cluster.advertise`.")
X(ForwardingBlocked, NodeDown, WARNING, 0, "Nodes cannot forward traffic to each other.",
  "Allow `listen.cluster` (TCP) and `listen.clusterUdpPort` (UDP) between all nodes.")
X(NodeBehind, NodeDown, WARNING, PROBLEM_IS_EVIDENT,
  "A node cannot obtain writes that at least half of the nodes have.",
  "Check its disk, and allow the TCP port of `cluster.bind` between all nodes.")
X(SyncFailing, NodeDown, WARNING, 0, "Writes do not get from one running node to another.",
  "Allow the TCP port of `cluster.bind` between all nodes, and check the MTU of their network.")
X(NodeNotReady, NodeDown, WARNING, PROBLEM_IS_EVIDENT,
  "A node has been joining for 45 seconds, and does not serve yet.",
  "Supply what the message says that it waits for.")
X(NodeUnconfigured, NodeUnconfigured, CRITICAL, PROBLEM_IS_EVIDENT,
  "A node cannot serve, because it is a clone, or its configuration is lost or unreadable.",
  "Follow the message, which the node's `/readyz` also shows.")
X(NodeHung, NodeUnconfigured, WARNING, PROBLEM_IS_EVIDENT, "A thread of a node does not respond.",
  "Check the machine's load, and restart the node. If it happens again, report it with the log.")
X(NodeCutOff, NodeUnconfigured, WARNING, PROBLEM_IS_EVIDENT,
  "A node cannot reach its gateway, or endpoints or DNS names that other nodes reach.",
  "Check that node's routes, firewall and name servers.")
X(ClockWrong, ClockWrong, WARNING, PROBLEM_IS_EVIDENT,
  "The clocks of the nodes differ by more than 10 seconds.",
  "Synchronize the clocks, for example with NTP.")
X(DiskFull, DiskFull, CRITICAL, PROBLEM_IS_EVIDENT,
  "The disk of a node is full, so the node stores no changes.",
  "Free space on the file system of `node.dataDir`. The node recovers by itself.")
X(DiskFailing, DiskFull, CRITICAL, PROBLEM_IS_EVIDENT,
  "Writes to the disk of a node fail or do not finish.",
  "Read the kernel's log, and repair or replace the disk of `node.dataDir`.")
X(NodeReadOnly, NodeReadOnly, WARNING, 0, "A node serves, but refuses writes.",
  "Follow the message. Until then, send writes to another node.")
X(ClusterKeyRejected, NodeReadOnly, WARNING, 0,
  "A peer rejects the cluster key of a node, so that node gets no changes.",
  "Copy `cluster.keyFile` from a member, and send SIGHUP.")
X(NodeNameTaken, NodeReadOnly, WARNING, 0, "Two running nodes have the same name.",
  "Change `node.name` on one of them, and restart it.")
X(NodeCrashed, NodeCrashed, WARNING, 0, "A node has crashed in the last ten minutes.",
  "Report the crash, with the file in the folder `crashes` of `node.dataDir`.")
X(NodeKilled, NodeKilled, WARNING, 0,
  "A node has started in the last ten minutes after a kill or a power loss. It is a notice until the third time in an hour.",
  "Look for an OOM kill, a signal or a reboot in the system's log. After an OOM kill, give the node more memory.")
X(CrashBlocked, CrashBlocked, CRITICAL, PROBLEM_IS_EVIDENT,
  "A route, another object or HTTP/3 is blocked, because it made nodes crash or hang.",
  "Edit or delete the object, and report the crash.")
X(UpgradeFailed, UpgradeFailed, WARNING, 0,
  "An in-place upgrade has failed in the last hour, and the previous process still serves.",
  "Remove the cause that the message names, and send `SIGUSR2` again: "
  "`systemctl kill --kill-who=main -s USR2 skeind`.")
X(NodeOverloaded, NodeOverloaded, WARNING, 0,
  "A node is out of connections, descriptors or handshakes. A flood by few clients is a notice.",
  "Add nodes, or raise `listen.maxConnections` and the limit on open files. Ban flooding clients.")
X(PortUnavailable, PortUnavailable, WARNING, 0,
  "A node cannot open the port of a Listener, TcpRoute or UdpRoute, or one for HTTP/3.",
  "Stop the program that has the port, grant the capability that the reason names, or choose "
  "another port.")
X(SettingsNotApplied, SettingsNotApplied, WARNING, 0,
  "A node cannot activate the Settings, and uses the previous ones.",
  "Correct the field that the message names, or undo the change with `skeinctl rollback`.")
X(KernelFileHidden, KernelFileHidden, WARNING, 0,
  "A node cannot read a file of the kernel that it needs.",
  "Mount `/proc` for the node, and restart it.")
X(ConfinementIncomplete, ConfinementIncomplete, NOTICE, 0,
  "A node has surplus capabilities, lacks its system call filter or the Landlock that it requests, or keeps the sandbox of an old unit.",
  "Follow the message. `skeinctl cluster confinement` shows what is in force.")
X(KeeperFailed, KeeperFailed, WARNING, 0,
  "A node has no working keeper, so it holds no virtual address, runs no command and cannot upgrade in place. It is a notice for an hour after a replacement, and while none is possible.",
  "Follow the message. Look for an OOM kill or a signal in the system's log.")
X(PathRefused, PathRefused, WARNING, 0,
  "Landlock has refused a path to a node in the last ten minutes.",
  "Add its folder, or a parent that is never replaced, to `confinement.readPaths` or `confinement.writePaths`. Then upgrade in place or restart.")
X(AccessLogLost, AccessLogLost, WARNING, 0,
  "A node loses access log lines. If it only cannot keep up, this is a notice.",
  "Repair the file, the reader or the syslog server of `log.access`.")
X(AuditLogLost, AuditLogLost, WARNING, 0, "A node could not write its latest audit record.",
  "Make `audit.log` in `node.dataDir` writable. The next write through that node ends the problem.")
X(DeletionsWaiting, DeletionsWaiting, WARNING, 0,
  "Objects are in quarantine, or their deletion awaits confirmation.",
  "Review them with `skeinctl quarantine`.")
X(ClusterFull, ClusterFull, WARNING, PROBLEM_IS_EVIDENT,
  "The cluster has as many members as it can have.", "Stop some nodes, or split the cluster.")
X(JoinUnanswered, JoinUnanswered, NOTICE, 0,
  "An address of `cluster.join` does not resolve or respond.",
  "Correct or remove the address, unless it is for a node that does not exist yet.")
X(HealthChecksDegraded, HealthChecksDegraded, WARNING, PROBLEM_IS_EVIDENT,
  "Endpoints keep their health state, because most probes of their checking nodes fail together.",
  "Check the network between the nodes and the endpoints, and whether the endpoints are down.")
X(ShardUnderstaffed, ShardUnderstaffed, WARNING, PROBLEM_IS_EVIDENT,
  "The hosts of a Shard have had no owner, or fewer than `owners`, for ten minutes.",
  "Start or label more nodes for its `nodeSelector`, or lower `owners`.")
X(VirtualAddressUnheld, VirtualAddressUnheld, CRITICAL, PROBLEM_IS_EVIDENT,
  "No node holds a virtual address.",
  "Follow the message. `skeinctl describe virtualaddress NAME` shows the state of each node.")
X(VirtualAddressFault, VirtualAddressUnheld, WARNING, 0,
  "A node has a problem with a virtual address, such as a failing command or a rejected rule.",
  "Follow the message. `skeinctl describe virtualaddress NAME` shows the state of each node.")
X(FailoverAtRisk, FailoverAtRisk, WARNING, 0,
  "Virtual addresses would not survive the loss of their holder.",
  "Start or forget the dead members, or let another node hold the address.")
X(HeartbeatsLost, NodeDown, WARNING, 0,
  "The heartbeats of virtual addresses do not pass between a running node and others.",
  "Allow `cluster.beatBind` (UDP) and `cluster.bind` (TCP) between all nodes.")
X(DnsPortUnavailable, DnsPortUnavailable, WARNING, 0,
  "A name server of a DnsZone cannot open its DNS port.",
  "Follow the message. Beside systemd-resolved, set `listen.dns` to `auto` or to single addresses.")
X(DnsDelegationWrong, DnsDelegationWrong, WARNING, 0,
  "The parent of a DnsZone does not delegate it to working nodes. If it only lacks some name servers, this is a notice.",
  "Create the records that `skeinctl dns` prints, and allow port 53 for UDP and TCP.")
X(DnsAddressUnreachable, DnsAddressUnreachable, WARNING, 0,
  "Other nodes cannot connect to an address that DnsZones give for a running node.",
  "Check that node's public link, firewall and `spec.publicAddresses`.")
X(DnsNameFault, DnsNameFault, WARNING, 0,
  "A name of a DnsZone has no node that is ready, or its nodes do not serve the same routes.",
  "Follow the message. `skeinctl dns` shows the state of each node.")
X(FirewallUnloadable, FirewallUnloadable, WARNING, 0,
  "The saved nftables ruleset of a node has a table of Skein, and does not load while Skein runs.",
  "Delete the `skein_` tables from the file, and leave them out when you save the ruleset.")
X(IssuerFailing, IssuerFailing, WARNING, PROBLEM_IS_EVIDENT,
  "An ACME CA or the cluster CA issues no certificates.",
  "Check the CA's status, the nodes' way to it, and `Settings.acme` or `Settings.clusterCa`.")
X(DnsProviderFailing, DnsProviderFailing, WARNING, PROBLEM_IS_EVIDENT,
  "A DNS provider of `Settings.acme` does not add or remove TXT records.",
  "Check its server and credentials, or the program of `acme.dnsCommand`.")
X(OrderFailing, OrderFailing, WARNING, PROBLEM_IS_EVIDENT,
  "The order of a certificate for a route or a request fails.",
  "Repair what the message names. For a failed validation, point the host's DNS records at the cluster, and open ports 80 and 443 to the CA.")
X(SignInFailing, SignInFailing, WARNING, 0,
  "An OpenID provider does not respond, or rejects the client. Other failures are a notice.",
  "Check the provider, the nodes' way to it, and `auth.oidc` of the route.")
X(AdminSignInFailing, AdminSignInFailing, WARNING, 0,
  "A node cannot fetch the keys of an issuer in `adminAuth`. It keeps the previous ones for an hour.",
  "Check the provider, the nodes' way to it, and `issuer` and `ca` in Settings. API tokens and the socket still work.")
X(JwksFailing, JwksFailing, WARNING, PROBLEM_JOINS_STATUS,
  "A node cannot fetch the keys of `auth.jwt.jwksFrom`. It keeps the previous ones for an hour.",
  "Repair the Backend, or correct the `host` and `path` of `jwksFrom`.")
X(TracingFailing, TracingFailing, WARNING, 0,
  "The trace collector gets no spans. If a node only cannot keep up, this is a notice.",
  "Repair the collector, or correct `Settings.tracing`.")
