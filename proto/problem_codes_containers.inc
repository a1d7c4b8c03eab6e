/* Problems that the agents for Docker and Podman, and the Kubernetes controller, report. */
X(ContainerClosed, ContainerClosed, WARNING, PROBLEM_IS_EVIDENT,
  "A route of a container is closed, or the container gets no requests.",
  "Repair what the message names: the container, a label, or an option of `skeinctl docker`.")
X(ContainerLabelIgnored, ContainerLabelIgnored, NOTICE, PROBLEM_IS_EVIDENT,
  "A container is served, but one of its labels has no effect.",
  "Remove the label, or set the corresponding field with a Policy.")
X(ContainerExposed, ContainerExposed, NOTICE, PROBLEM_IS_EVIDENT,
  "A container behind access rules has a published port, which bypasses them.",
  "Publish the port on a private address, or let a firewall admit only the nodes.")
X(EngineUnreachable, EngineUnreachable, WARNING, PROBLEM_IS_EVIDENT,
  "An agent cannot list the containers of its engine, and changes no route meanwhile.",
  "Check that the engine runs and that the agent can open its socket, or restart the agent.")
X(AgentConflict, AgentConflict, WARNING, PROBLEM_IS_EVIDENT,
  "Another writer keeps changing the objects of an agent for containers.",
  "Give each `skeinctl docker` its own `--machine` name.")
X(SourceDenied, SourceDenied, WARNING, PROBLEM_IS_EVIDENT,
  "The Kubernetes controller denies the requests of an object that it cannot translate safely.",
  "Read the cause in the object's Events with `kubectl describe`, and correct it.")
