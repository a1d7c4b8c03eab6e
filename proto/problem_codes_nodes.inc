/* Problems of nodes, of the links between them, and of the services that they use. */
X(NodeDown, NodeDown, CRITICAL, PROBLEM_IS_EVIDENT,
  "A member has stopped responding without leaving the cluster.",
  "Start the node or repair its network. If it is gone for good, run `skeinctl forget NODE`.")
X(NodeIsolated, NodeDown, CRITICAL, PROBLEM_IS_EVIDENT,
  "A node reaches none of the other members.",
  "Repair its network. If the other nodes are down, start them.")
X(NodeStopped, NodeDown, WARNING, PROBLEM_IS_EVIDENT,
  "A node was stopped without a drain. After ten minutes, the notice becomes a warning.",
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
