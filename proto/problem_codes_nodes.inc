/* Problems of nodes, of the links between them, and of the services that they use. */
X(NodeDown, NodeDown, CRITICAL, PROBLEM_IS_EVIDENT,
  "A member has stopped responding without leaving the cluster.",
  "Start the node or repair its network. If it is gone for good, run `skeinctl forget NODE`.")
