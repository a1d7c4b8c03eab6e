# The parts of /openapi.json that do not follow from route.c and the protobuf descriptors. See h_openapi.c.

# One entry for each row of route.c without {kinds}.
#   response, request: schema names
#   responseTypes, requestTypes: media types; the default is application/json
#   optional: the request body may be empty
operations:
  GET /v1: {response: Index}
  POST /v1/apply: {request: Manifest, requestTypes: [application/json, application/yaml], response: ApplyResult}
  GET /v1/export: {response: Manifest, responseTypes: [application/json, application/yaml]}
  GET /v1/watch: {response: WatchEvent, responseTypes: [application/x-ndjson]}
  GET /v1/cluster: {response: Cluster}
  DELETE /v1/cluster/members/{name}: {response: ForgetResult}
  GET /v1/shards/{name}/hosts: {response: ShardHosts}
  GET /v1/nodes/{name}/hosts: {response: NodeHosts}
  POST /v1/explain: {request: ExplainQuestion, response: Explanation}
  GET /openapi.json: {response: OpenApi}
  GET /metrics: {response: Text, responseTypes: [text/plain]}
  GET /: {response: Text, responseTypes: [text/html]}
  GET /web/{name}: {response: Text, responseTypes: [text/html, text/css, text/javascript, image/svg+xml]}
  GET /healthz: {response: Text, responseTypes: [text/plain]}
  GET /readyz: {response: Text, responseTypes: [text/plain]}
  POST /v1/tokens: {request: Token, response: Token}
  GET /v1/admin-certificate: {response: AdminCertificate}
  POST /v1/admin-certificate/rotate: {request: AdminCertificateRotation, response: AdminCertificate}
  GET /v1/keys: {response: ClusterKeys}
  POST /v1/keys/rotate: {request: KeyRotation, optional: true, response: ClusterKeys}
  GET /v1/tickets: {response: TicketKeys}
  POST /v1/tickets/rotate: {request: TicketRotation, optional: true, response: TicketKeys}
  GET /v1/history: {response: History}
  DELETE /v1/history: {response: History}
  POST /v1/rollback: {response: ApplyResult}
  GET /v1/conflicts: {response: Conflicts}
  POST /v1/conflicts/{name}/restore: {response: ApplyResult}
  GET /v1/guards: {response: GuardList}
  GET /v1/guards/{name}: {response: Guard}
  DELETE /v1/guards/{name}: {response: Guard}
  GET /v1/quarantine: {response: Quarantine}
  POST /v1/quarantine/accept: {request: QuarantineSelection, response: Quarantine}
  POST /v1/quarantine/drop: {request: QuarantineSelection, response: Quarantine}
  POST /v1/quarantine/agree: {response: Quarantine}
  POST /v1/vips/{name}/move: {request: MoveRequest, response: MoveResult}
  POST /v1/nodes/{name}/drain: {request: DrainRequest, optional: true, response: Node}
  POST /v1/nodes/{name}/undrain: {request: DrainRequest, optional: true, response: Node}
  POST /v1/namespaces/{namespace}/endpoints/{name}/drain:
    {request: DrainEndpointRequest, optional: true, response: ApplyResult}
  POST /v1/namespaces/{namespace}/endpoints/{name}/undrain: {response: ApplyResult}
  POST /v1/purge: {request: PurgeRequest, response: PurgeResult}
  POST /v1/backup: {response: Database, responseTypes: [application/vnd.sqlite3]}
  GET /v1/audit: {response: AuditTrail}
  GET /v1/traffic: {response: Traffic}
  GET /v1/traffic/history: {response: TrafficHistory}
  GET /v1/totals: {response: Totals}
  GET /v1/tail: {response: Tail}

parameters:
  ack:
    description: Respond when this many nodes have the write on disk.
    schema: {type: string, enum: ["1", "2", majority, all]}
  wait:
    description: An alias of ack.
    schema: {type: string, enum: ["1", "2", majority, all]}
  refresh:
    description: Also ask all members for their state. Later responses show the answers.
    schema: {type: boolean}
  dryRun:
    description: Validate and return the differences without writing.
    schema: {type: boolean}
  strict:
    description: Respond with 409 if the write would stop traffic or remove protection.
    schema: {type: boolean}
  guard:
    description: Watch the affected routes for this long, from 5s to 24h, and roll back if errors rise.
    schema: {type: string}
  prune:
    description: Also delete the objects that match selector and are not in the manifest.
    schema: {type: boolean}
  ifLabels:
    description: Respond with 412 if an object of the manifest exists and does not match this selector.
    schema: {type: string}
  checkVersions:
    description: Respond with 412 if a metadata.resourceVersion in the manifest is out of date.
    schema: {type: boolean}
  to:
    description: The revision to restore. The default is the previous one.
    schema: {type: integer}
  pretty:
    description: Indent the JSON response.
    schema: {type: boolean}
  delete:
    description: Delete the objects that the manifest names.
    schema: {type: boolean}
  format:
    description: The format of the response. One object in YAML has no status, as in an export.
    schema: {type: string, enum: [json, yaml]}
  namespace:
    description: The name of a namespace.
    schema: {type: string}
  name:
    description: The name or id. An Endpoint is named BACKEND/ADDRESS.
    schema: {type: string}
  kind:
    description: Only this kind, such as routes.
    schema: {type: string}
  since:
    description: For a watch, the since of a list or event. For the audit trail, a time or a duration.
    schema: {type: string}
  selector:
    description: A label selector, such as tier=gold.
    schema: {type: string}
  search:
    description: Part of an id, host, address or certificate name.
    schema: {type: string}
  backend:
    description: A Backend as NAMESPACE/NAME. A list takes several, separated by commas, and returns them or the objects
      that refer to them.
    schema: {type: string}
  sort:
    description: For a list, name, host, backend, port, ready, routes, expires, modified or troubled, with a leading - for
      descending order. For traffic, requests, errors or latency.
    schema: {type: string}
  byWrite:
    description: List only one record of each write.
    schema: {type: boolean}
  route:
    description: Only this route, as NAMESPACE/NAME.
    schema: {type: string}
  window:
    description: The time span to report, up to 60s. The default is 10s.
    schema: {type: string}
  timeout:
    description: How long to wait for other nodes, up to 20s.
    schema: {type: string}
  host:
    description: The host name to tail. It is required.
    schema: {type: string}
  session:
    description: The session of the previous response.
    schema: {type: string}
  allNodes:
    description: Merge the records of all nodes.
    schema: {type: boolean}
  implicit:
    description: Also list the members that have no Node object, and the namespaces in use that have no Namespace object.
    schema: {type: boolean}
  troubled:
    description: Only objects whose status reports a problem.
    schema: {type: boolean}
  unadmitted:
    description: Return only objects that are not admitted.
    schema: {type: boolean}
  limit:
    description: The maximum number of items.
    schema: {type: integer}
  continue:
    description: The continue value of the previous page.
    schema: {type: string}
  user:
    description: Only the records of this user.
    schema: {type: string}

# Fields that the response to a write adds to an object.
writeFields:
  warnings: {type: array, items: {type: string}, readOnly: true}
  revision: {type: integer, readOnly: true}
  wait: {$ref: "#/components/schemas/Acknowledgement", readOnly: true}
  guard: {$ref: "#/components/schemas/Guard", readOnly: true}

schemas:
  Text: {type: string}
  Database: {type: string, format: binary}
  MergePatch: {type: object, description: A JSON merge patch (RFC 7396).}
  Manifest:
    description: One or more objects. In YAML, this schema describes each document.
    anyOf:
      - {$ref: "#/components/schemas/Export"}
      - {$ref: "#/components/schemas/Object"}
      - {type: array, items: {$ref: "#/components/schemas/Object"}}
  Problem:
    description: An error (RFC 9457).
    type: object
    required: [type, title, status, detail]
    properties:
      type: {type: string}
      title: {type: string}
      status: {type: integer}
      detail: {type: string}
      errors: {type: array, items: {$ref: "#/components/schemas/FieldError"}}
      errorsTotal: {type: integer}
  FieldError:
    description: One invalid field. index (from 0) and line locate the object in a manifest.
    type: object
    required: [path, message]
    properties:
      path: {type: string}
      message: {type: string}
      index: {type: integer}
      line: {type: integer}
  Index:
    description: The operations and kinds of the API.
    type: object
    required: [version, endpoints, kinds]
    properties:
      version: {type: string}
      endpoints: {type: array, items: {$ref: "#/components/schemas/IndexOperation"}}
      kinds: {type: array, items: {$ref: "#/components/schemas/IndexKind"}}
      user: {$ref: "#/components/schemas/IndexUser"}
  IndexUser:
    description: The caller. namespace is empty unless the caller is restricted to one.
    type: object
    required: [name, role, namespace]
    properties:
      name: {type: string}
      role: {type: string}
      namespace: {type: string}
  IndexOperation:
    type: object
    required: [method, path, parameters, doc, role]
    properties:
      method: {type: string}
      path: {type: string}
      parameters: {type: string}
      doc: {type: string}
      role: {type: string}
  IndexKind:
    type: object
    required: [kind, path, namespaced]
    properties:
      kind: {type: string}
      path: {type: string}
      namespaced: {type: boolean}
  Export:
    description: All objects, without status and secrets. The YAML form has one document per object.
    type: object
    required: [items]
    properties:
      items: {type: array, items: {$ref: "#/components/schemas/Object"}}
  Acknowledgement:
    description: Whether as many nodes as ack required have stored the write.
    type: object
    required: [confirmed]
    properties:
      confirmed: {type: boolean}
      detail: {type: string}
  ApplyResult:
    description: The result of an apply or of any dry run.
    type: object
    required: [revision, dryRun, items]
    properties:
      revision: {type: integer}
      dryRun: {type: boolean}
      items: {type: array, items: {$ref: "#/components/schemas/ApplyItem"}}
      warnings: {type: array, items: {type: string}, description: The traffic or protection that the write removes.}
      moves: {$ref: "#/components/schemas/MovePreview"}
      guard: {$ref: "#/components/schemas/Guard"}
      wait: {$ref: "#/components/schemas/Acknowledgement"}
  ApplyItem:
    type: object
    required: [action, kind, name]
    properties:
      action: {type: string, enum: [created, configured, unchanged, deleted, skipped]}
      kind: {type: string}
      namespace: {type: string}
      name: {type: string}
      endpoints: {type: object, additionalProperties: {type: integer}}
      warnings: {type: array, items: {type: string}}
      diff: {type: array, items: {$ref: "#/components/schemas/Difference"}}
  History:
    description: Recorded changes, newest first.
    type: object
    required: [items]
    properties:
      items: {type: array, items: {$ref: "#/components/schemas/HistoryItem"}}
  HistoryItem:
    type: object
    required: [kind, id, revision, action]
    properties:
      kind: {type: string}
      id: {type: string}
      revision: {type: integer}
      action: {type: string, enum: [created, configured, deleted, unrecorded]}
      writeObjects: {type: integer, description: "How many objects the write changed, if several. Limited to namespace."}
      time: {type: string, format: date-time}
      user: {type: string}
      node: {type: string}
      diff: {type: array, items: {$ref: "#/components/schemas/Difference"}}
  Difference:
    type: object
    required: [path]
    properties:
      path: {type: string}
      old: {description: Any JSON value.}
      new: {description: Any JSON value.}
  MovePreview:
    description: How a change to Shards would move hosts.
    type: object
    required: [hosts, moved, unselected, selected, nodes]
    properties:
      hosts: {type: integer}
      moved: {type: integer}
      unselected: {type: integer}
      selected: {type: integer}
      unselectedRoute: {type: string}
      nodes: {type: array, items: {$ref: "#/components/schemas/MovePreviewNode"}}
  MovePreviewNode:
    type: object
    required: [name, before, after]
    properties:
      name: {type: string}
      before: {type: integer}
      after: {type: integer}
  WatchEvent:
    description: One line of a watch.
    type: object
    required: [type, node, since]
    properties:
      type: {type: string, enum: [start, changed, deleted, member, heartbeat, gone]}
      node: {type: string}
      since: {type: string}
      moved: {type: boolean, description: The owner or the holders of a VirtualAddress changed.}
      object: {$ref: "#/components/schemas/Object"}
      member: {$ref: "#/components/schemas/ClusterMember"}
  Cluster:
    description: The cluster as this node sees it.
    type: object
    required: [node, version, revision, ready, inStep, members]
    properties:
      node: {type: string}
      version: {type: string}
      revision: {type: integer}
      ready: {type: boolean}
      reason: {type: string}
      inStep: {type: boolean}
      warnings: {type: array, items: {type: string}}
      members: {type: array, items: {$ref: "#/components/schemas/ClusterMember"}}
  ClusterMember:
    description: A forgotten member has only id, name and state.
    type: object
    required: [id, name, state]
    properties:
      id: {type: string}
      name: {type: string}
      state: {type: string}
      self: {type: boolean}
      ready: {type: boolean}
      drained: {type: boolean}
      zone: {type: string}
      address: {type: string}
      version: {type: string}
      revision: {type: integer}
      lag: {type: integer}
      lagMs: {type: integer}
      inStep: {type: boolean}
      clockOffsetMs: {type: integer}
      clockFlagged: {type: boolean}
      rttUs: {type: integer}
      heardMsAgo: {type: [integer, "null"]}
      bytesIn: {type: integer}
      bytesOut: {type: integer}
      syncs: {type: integer}
      localHealth: {type: [integer, "null"]}
      disk: {type: [string, "null"]}
      diskReason: {type: string}
      diskSince: {type: string, format: date-time}
  ForgetResult:
    type: object
    required: [forgotten]
    properties:
      forgotten: {type: string}
  OwnedHost:
    type: object
    required: [host, routes, owners]
    properties:
      host: {type: string}
      routes: {type: integer}
      owners: {type: array, items: {type: string}}
  ShardHosts:
    type: object
    required: [shard, routes, hostCount, owners, nodes, moves, problems, hosts]
    properties:
      shard: {type: string}
      routes: {type: integer}
      hostCount: {type: integer}
      owners: {type: integer}
      nodes: {type: array, items: {$ref: "#/components/schemas/ShardHostsNode"}}
      moves: {$ref: "#/components/schemas/ShardHostsMoves"}
      problems: {type: array, items: {type: string}}
      hosts: {type: array, items: {$ref: "#/components/schemas/OwnedHost"}}
      continue: {type: string}
  ShardHostsNode:
    type: object
    required: [id, name, capacity, hosts, routes, counts]
    properties:
      id: {type: string}
      name: {type: string}
      capacity: {type: integer}
      hosts: {type: integer}
      routes: {type: integer}
      counts: {type: boolean}
      reason: {type: string}
      requestsPerSecond: {type: integer}
      connectionsPerSecond: {type: integer}
  ShardHostsMoves:
    type: object
    required: [last, total]
    properties:
      last: {type: integer}
      total: {type: integer}
      at: {type: string, format: date-time}
  NodeHosts:
    type: object
    required: [node, counts, capacity, hostCount, routes, hosts]
    properties:
      node: {type: string}
      counts: {type: boolean}
      reason: {type: string}
      capacity: {type: integer}
      hostCount: {type: integer}
      routes: {type: integer}
      hosts: {type: array, items: {$ref: "#/components/schemas/OwnedHost"}}
      continue: {type: string}
  Explanation:
    description: How a request would be handled.
    type: object
    required: [result, steps]
    properties:
      result: {type: string}
      steps: {type: array, items: {type: string}}
      node: {type: string}
      scheme: {type: string}
      client: {type: string}
      status: {type: integer}
      host: {type: string}
      path: {type: string}
      port: {type: integer}
      listener: {type: string}
      problems: {type: array, items: {type: string}}
      matchedHost: {type: string}
      route: {type: string}
      action: {type: string}
      shards: {type: array, items: {type: string}}
      owners: {type: array, items: {type: string}}
      backends: {type: array, items: {$ref: "#/components/schemas/ExplainedBackend"}}
  ExplainedBackend:
    type: object
    required: [backend, weight, percent, endpointCount, ready, endpoints]
    properties:
      backend: {type: string}
      weight: {type: integer}
      percent: {type: integer}
      fallback: {type: boolean, description: The Backend is the route's fallback.}
      endpointCount: {type: integer}
      ready: {type: integer}
      problem: {type: string}
      endpoints: {type: array, items: {$ref: "#/components/schemas/ExplainedEndpoint"}}
  ExplainedEndpoint:
    type: object
    required: [address, weight, state]
    properties:
      address: {type: string}
      weight: {type: integer}
      zone: {type: string}
      state: {type: string}
      health: {type: string}
      message: {type: string}
      addresses: {type: array, items: {type: string}, description: What a DNS name resolves to on this node.}
  AdminCertificate:
    type: object
    required: [name, pin, fingerprint, expires, certificate]
    properties:
      name: {type: string, description: The DNS name in the certificate.}
      pin: {type: string, description: The SHA-256 of the public key in base64.}
      fingerprint: {type: string, description: The SHA-256 of the certificate in hexadecimal.}
      expires: {type: string}
      certificate: {type: string, description: The certificate in PEM format.}
      unconfirmed: {type: string}
  AdminCertificateRotation:
    type: object
    properties:
      force: {type: boolean, description: Confirms that clients need the new pin.}
  ClusterKeys:
    type: object
    required: [items, problems]
    properties:
      items: {type: array, items: {$ref: "#/components/schemas/ClusterKey"}}
      problems: {type: array, items: {$ref: "#/components/schemas/ClusterKeyProblem"}}
      unconfirmed: {type: string}
  ClusterKey:
    description: The lists name the nodes that encrypt with the key, have it, and lack it.
    type: object
    required: [id, state, sealing, having, missing]
    properties:
      id: {type: string}
      state: {type: string}
      sealing: {type: array, items: {type: string}}
      having: {type: array, items: {type: string}}
      missing: {type: array, items: {type: string}}
      made: {type: string, format: date-time}
      until: {type: string, format: date-time}
  ClusterKeyProblem:
    type: object
    required: [node, problem]
    properties:
      node: {type: string}
      problem: {type: string}
  KeyRotation:
    description: keep is how long the old key stays valid. The default is 24h and the maximum 90d.
    type: object
    properties:
      keep: {type: string}
  TicketKeys:
    type: object
    required: [items]
    properties:
      items: {type: array, items: {$ref: "#/components/schemas/TicketKey"}}
      revision: {type: integer}
      unconfirmed: {type: string}
  TicketKey:
    type: object
    required: [name, state, epoch, creator]
    properties:
      name: {type: string}
      state: {type: string}
      epoch: {type: integer}
      created: {type: string, format: date-time}
      notBefore: {type: string, format: date-time}
      expires: {type: string, format: date-time}
      creator: {type: string}
  TicketRotation:
    description: revoke invalidates all existing session tickets.
    type: object
    properties:
      revoke: {type: boolean}
  PurgeRequest:
    description: At most 1,024 URLs, prefixes and tags, or all. host narrows tags and all.
    type: object
    properties:
      urls: {type: array, items: {type: string}}
      prefixes: {type: array, items: {type: string}}
      tags: {type: array, items: {type: string}}
      all: {type: boolean}
      host: {type: string}
      soft: {type: boolean, description: Makes the responses stale instead of removing them.}
  PurgeResult:
    description: purges counts the URLs, prefixes and tags of the request, not the responses that matched.
    type: object
    required: [purges, revision]
    properties:
      purges: {type: integer}
      namespace: {type: string}
      revision: {type: integer}
      warnings: {type: array, items: {type: string}}
      wait: {$ref: "#/components/schemas/Acknowledgement"}
  Conflicts:
    type: object
    required: [items, total]
    properties:
      items: {type: array, items: {$ref: "#/components/schemas/Conflict"}}
      total: {type: integer}
  Conflict:
    description: stands is true until the object is written again.
    type: object
    required: [id, kind, name, lost, won, stands]
    properties:
      id: {type: string}
      kind: {type: string}
      namespace: {type: string}
      name: {type: string}
      lost: {$ref: "#/components/schemas/ConflictVersion"}
      won: {$ref: "#/components/schemas/ConflictVersion"}
      stands: {type: boolean}
  ConflictVersion:
    type: object
    required: [node, time, action]
    properties:
      node: {type: string}
      time: {type: string, format: date-time}
      action: {type: string, enum: [edited, deleted]}
      endpoints: {type: string, description: The first addresses of a list that lost with its Backend.}
  GuardList:
    type: object
    required: [items]
    properties:
      items: {type: array, items: {$ref: "#/components/schemas/Guard"}}
  Guard:
    description: routes and objects name about the first 20. evidence is present if traffic got worse.
    type: object
    required: [id, state, message, user, started, until, routes, routeCount, objects, objectCount]
    properties:
      id: {type: string}
      state: {type: string, enum: [Watching, Passed, RolledBack, Cancelled, Superseded, Failed]}
      message: {type: string}
      evidence: {type: string}
      rollbackWarnings: {type: array, items: {type: string}, description: Only when one running guard is read.}
      user: {type: string}
      namespace: {type: string}
      started: {type: string, format: date-time}
      until: {type: string, format: date-time}
      routes: {type: array, items: {type: string}}
      routeCount: {type: integer}
      objectCount: {type: integer}
      objects:
        type: array
        items:
          type: object
          required: [kind, name]
          properties:
            kind: {type: string}
            namespace: {type: string}
            name: {type: string}
  Quarantine:
    description: waiting counts the deletions that await confirmation on this node.
    type: object
    required: [items, count, waiting]
    properties:
      items: {type: array, items: {$ref: "#/components/schemas/QuarantinedObject"}}
      count: {type: integer}
      waiting: {type: integer}
      incomplete: {type: boolean, description: "The database has missing or outdated rows, and no peer has repaired it."}
      unexplained:
        description: Waiting objects that a peer lacks without a record of their deletion. This node still serves them.
        type: array
        items: {$ref: "#/components/schemas/QuarantinedObject"}
      revision: {type: integer}
      unconfirmed: {type: string}
  QuarantinedObject:
    type: object
    required: [name, written, by]
    properties:
      name: {type: string}
      written: {type: string, format: date-time}
      by: {type: string}
  QuarantineSelection:
    description: Either items, such as Route/shop/checkout, or all.
    type: object
    properties:
      items: {type: array, items: {type: string}}
      all: {type: boolean}
  MoveRequest:
    description: to is the name or id of a member.
    type: object
    required: [to]
    properties:
      to: {type: string}
  MoveResult:
    type: object
    required: [moved]
    properties:
      moved: {type: boolean}
  DrainRequest:
    description: force allows draining the last node of the cluster or of a Shard.
    type: object
    properties:
      force: {type: boolean}
  DrainEndpointRequest:
    description: force allows draining the last usable endpoint of a Backend that a route uses.
    type: object
    properties:
      force: {type: boolean}
      reason: {type: string}
  AuditTrail:
    type: object
    required: [node, items]
    properties:
      node: {type: string}
      items: {type: array, items: {$ref: "#/components/schemas/AuditRecord"}}
      nodes: {type: array, items: {$ref: "#/components/schemas/TierNode"}}
      truncated: {type: boolean}
  AuditRecord:
    type: object
    required: [time, node, user, via, from, method, path, status]
    properties:
      time: {type: string, format: date-time}
      node: {type: string}
      user: {type: string}
      via: {type: string}
      from: {type: string}
      method: {type: string}
      path: {type: string}
      status: {type: integer}
      changes: {type: array, items: {$ref: "#/components/schemas/AuditChange"}}
      refusedLeftOut: {type: integer}
  AuditChange:
    type: object
    required: [action, kind, id]
    properties:
      action: {type: string}
      kind: {type: string}
      id: {type: string}
      fields: {type: array, items: {type: string}}
  TierNode:
    type: object
    required: [id, name, state]
    properties:
      id: {type: string}
      name: {type: string}
      state: {type: string}
      error: {type: string}
      connections: {type: integer}
      cpuPercent: {type: number}
      memoryMegabytes: {type: number}
      loadMissing: {type: boolean, description: "The node's version does not report active, queued and retries."}
      requestsPerSecond: {type: number}
      errorsPerSecond: {type: number}
      requests: {type: integer}
      errors: {type: integer}
      bytesIn: {type: integer}
      bytesOut: {type: integer}
      responses: {$ref: "#/components/schemas/StatusClasses"}
      latencyMs: {$ref: "#/components/schemas/Percentiles"}
      cacheLookups: {type: integer, description: "Requests that a cache could have served."}
      cacheHits: {type: integer}
      cacheHitPercent: {type: number}
      cacheBytes: {type: integer, description: "In nodes and total, the memory that the cache uses."}
      cacheLimitBytes: {type: integer}
      cacheResponses: {type: integer}
      cacheEvictions: {type: integer, description: "Since the nodes started."}
  TrafficRow:
    type: object
    required: [requestsPerSecond, errorsPerSecond, requests, errors, bytesIn, bytesOut]
    properties:
      name: {type: string}
      kind: {type: string}
      backend: {type: string}
      address: {type: string}
      time: {type: string}
      active: {type: integer, description: "With backend, the requests and TCP connections in progress."}
      queued: {type: integer, description: "With backend, those that wait for a connection slot."}
      retries: {type: integer, description: "With backend, the attempts that were repeated since the nodes started."}
      requestsPerSecond: {type: number}
      errorsPerSecond: {type: number}
      requests: {type: integer}
      errors: {type: integer}
      bytesIn: {type: integer}
      bytesOut: {type: integer}
      responses: {$ref: "#/components/schemas/StatusClasses"}
      latencyMs: {$ref: "#/components/schemas/Percentiles"}
      cacheLookups: {type: integer, description: "Requests that a cache could have served."}
      cacheHits: {type: integer}
      cacheHitPercent: {type: number}
      cacheBytes: {type: integer, description: "In nodes and total, the memory that the cache uses."}
      cacheLimitBytes: {type: integer}
      cacheResponses: {type: integer}
      cacheEvictions: {type: integer, description: "Since the nodes started."}
  StatusClasses:
    type: object
    required: [none, 1xx, 2xx, 3xx, 4xx, 5xx]
    properties:
      none: {type: integer}
      1xx: {type: integer}
      2xx: {type: integer}
      3xx: {type: integer}
      4xx: {type: integer}
      5xx: {type: integer}
  Percentiles:
    type: object
    required: [p50, p90, p99]
    properties:
      p50: {type: number}
      p90: {type: number}
      p99: {type: number}
  Traffic:
    type: object
    required: [node, nodes, truncated, windowSeconds, total, routes, backends, endpoints]
    properties:
      node: {type: string}
      nodes: {type: array, items: {$ref: "#/components/schemas/TierNode"}}
      truncated: {type: boolean}
      windowSeconds: {type: integer}
      total: {$ref: "#/components/schemas/TrafficRow"}
      routes: {type: array, items: {$ref: "#/components/schemas/TrafficRow"}}
      backends: {type: array, items: {$ref: "#/components/schemas/TrafficRow"}}
      endpoints: {type: array, items: {$ref: "#/components/schemas/TrafficRow"}}
  Totals:
    description: The number of objects by kind, and up to 1,000 namespaces that have objects.
    type: object
    required: [objects, namespaces, truncated]
    properties:
      objects: {type: object, additionalProperties: {type: integer}}
      namespaces: {type: array, items: {type: string}}
      truncated: {type: boolean}
  TrafficHistory:
    type: object
    required: [node, nodes, truncated, stepSeconds, points]
    properties:
      node: {type: string}
      nodes: {type: array, items: {$ref: "#/components/schemas/TierNode"}}
      truncated: {type: boolean}
      stepSeconds: {type: integer}
      points: {type: array, items: {$ref: "#/components/schemas/TrafficRow"}}
  Tail:
    type: object
    required: [node, nodes, session, dropped, items]
    properties:
      node: {type: string}
      nodes: {type: array, items: {$ref: "#/components/schemas/TierNode"}}
      truncated: {type: boolean}
      session: {type: string}
      dropped: {type: integer}
      items: {type: array, items: {$ref: "#/components/schemas/TailedRequest"}}
  TailedRequest:
    type: object
    required: [time, node, host, path]
    properties:
      time: {type: string}
      node: {type: string}
      client: {type: string}
      method: {type: string}
      host: {type: string}
      path: {type: string}
      version: {type: string}
      route: {type: string}
      backend: {type: string}
      endpoint: {type: string}
      end: {type: string}
      reason: {type: string}
      cause: {type: string}
      requestId: {type: string}
      traceId: {type: string}
      spanId: {type: string}
      userAgent: {type: string}
      grpcStatus: {type: string}
      cache: {type: string}
      waf: {type: string}
      wafRules: {type: array, items: {type: integer}}
      status: {type: integer}
      bytesIn: {type: integer}
      bytesOut: {type: integer}
      totalUs: {type: integer}
      retries: {type: integer}
  OpenApi:
    description: This document.
    type: object
    required: [openapi, info, security, components, paths]
    properties:
      openapi: {type: string}
      info: {type: object}
      security: {type: array, items: {type: object}}
      components: {type: object}
      paths: {type: object}
