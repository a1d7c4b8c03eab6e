# Prometheus alert rules for Skein; see docs/guides/observability.md. SkeinDown expects a scrape job named skein.
groups:
  - name: skein
    rules:
      - alert: SkeinDown
        expr: up{job="skein"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape the node.
      - alert: SkeinNotReady
        expr: skein_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node is not ready or is drained. GET /readyz gives the reason.
      - alert: SkeinNodeFaulty
        expr: skein_node_faulty == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The node has a fault, and may still carry traffic. GET /readyz gives the reason.
      - alert: SkeinCrashed
        expr: time() - (skein_last_crash_timestamp_seconds > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: The node crashed within the last hour. Its log has the route and a backtrace.
      - alert: SkeinRouteBlocked
        expr: skein_blocked_routes > 0 or skein_blocked_objects > 0
        labels: {severity: critical}
        annotations:
          summary: A route is blocked because it crashed nodes. The dashboard and the log name it.
      - alert: SkeinHttp3Blocked
        expr: skein_http3_blocked > 0
        labels: {severity: warning}
        annotations:
          summary: HTTP/3 is blocked because it crashed nodes, and clients use TCP. The log has the backtraces.
      - alert: SkeinUpgradeFailed
        expr: skein_upgrade_failures_total > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An in-place upgrade failed, so the old process still serves. Its log gives the reason.
      - alert: SkeinBackendDown
        expr: skein_backend_endpoints_usable > 0 and skein_backend_endpoints_available == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The backend has no available endpoint.
      - alert: SkeinBackendPanic
        expr: skein_backend_panic == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: So many endpoints are down that the backend ignores health checks.
      - alert: SkeinEndpointDown
        expr: skein_endpoint_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The endpoint fails health checks or is ejected.
      - alert: SkeinRouteErrors
        expr: >-
          sum without (code) (rate(skein_route_responses_total{code="5xx"}[5m]))
          / sum without (code) (rate(skein_route_responses_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than 5% of the route's responses are 5xx.
      - alert: SkeinBackendSlow
        expr: histogram_quantile(0.99, rate(skein_backend_response_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The backend's 99th percentile response time is above 1 second.
      - alert: SkeinQueueTimeouts
        expr: rate(skein_backend_queue_timeouts_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Requests time out waiting for an endpoint.
      - alert: SkeinQueueFull
        expr: rate(skein_backend_queue_refused_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The backend's queue is full.
      - alert: SkeinConnectionLimit
        expr: rate(skein_listener_pauses_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The node has reached its connection or file descriptor limit.
      - alert: SkeinOverload
        expr: rate(skein_answers_total{reason="overload"}[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node rejects requests for lack of resources.
      - alert: SkeinRoutingLoop
        expr: rate(skein_answers_total{reason="loop"}[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: An endpoint sends requests back to Skein in a loop.
      - alert: SkeinCertificateExpired
        expr: skein_certificates{state="expired"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A certificate has expired.
      - alert: SkeinCertificateExpiring
        expr: skein_certificate_renewal_overdue > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The certificate expires within 7 days, and is in the last fifth of its lifetime.
      - alert: SkeinCertificateOrdersFailing
        expr: skein_acme_routes{state="failed"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Orders of certificates keep failing. skeinctl get routes -A --troubled has the causes.
      - alert: SkeinCertificateOrdersBlocked
        expr: skein_acme_routes{state="blocked"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The configuration keeps a route from getting or renewing its certificate.
      - alert: SkeinTlsMaterial
        expr: skein_tls_material_warnings > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An object has a warning about an intermediate, CA, CRL, OCSP response or private key.
      - alert: SkeinHandshakeFailures
        expr: rate(skein_listener_tls_failures_total{reason=~"no_shared.*|unknown_name|internal"}[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Clients cannot complete TLS handshakes.
      - alert: SkeinTicketKeyMissing
        expr: skein_ticket_keys{state="Active"} != 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: No session ticket key is active. Remove this rule if tickets are disabled.
      - alert: SkeinTicketKeyOld
        expr: skein_ticket_key_age_seconds > 2 * 43200
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The session ticket key is older than twice the default tls.tickets.rotation.
      - alert: SkeinVirtualAddressOwner
        expr: sum by (job, name) (skein_vip_owner) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The virtual address has no holder or several holders.
      - alert: SkeinAnycastAddressNotHeld
        expr: sum by (job, name) (skein_vip_anycast_held) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node holds the anycast address.
      - alert: SkeinVirtualAddressProblem
        expr: skein_vip_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The virtual address has a problem. See skeinctl vip list.
      - alert: SkeinVirtualAddressMajorityAtRisk
        expr: skein_vip_majority_at_risk == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One more node failure would take the virtual address down. See skeinctl vip list for the dead members.
      - alert: SkeinVirtualAddressFlapping
        expr: increase(skein_vip_moves_total[10m]) > 4
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Virtual addresses move repeatedly.
      - alert: SkeinHealthChecksDegraded
        expr: skein_health_alarm == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Too few nodes can run health checks, so endpoint failures may go unnoticed.
      - alert: SkeinOwnershipDisagreement
        expr: skein_owner_view_disagreement_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Nodes disagree about host ownership.
      - alert: SkeinOwnerUnreachable
        expr: rate(skein_owner_demands_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The node serves hosts on demand because it cannot reach their owners.
      - alert: SkeinDeletionsPending
        expr: skein_deletions_waiting > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Deletions await confirmation. Run skeinctl quarantine on this node.
      - alert: SkeinQuarantine
        expr: skein_quarantined > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Objects are in quarantine. Run skeinctl quarantine.
      - alert: SkeinTooManyWriters
        expr: skein_origins > 3000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At 3072 tracked writers, nodes that have not written yet cannot write.
      - alert: SkeinAccessLogLoss
        expr: rate(skein_access_log_dropped_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Access log records are being dropped.
      - alert: SkeinControlLoopSlow
        expr: >-
          increase(skein_control_turn_seconds_count[5m])
          - ignoring (le) increase(skein_control_turn_seconds_bucket{le="0.25"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The control loop stalls for over 0.25 seconds. Peers suspect a node after about 0.5 seconds.
      - alert: SkeinReplicationLag
        expr: skein_member_lag_seconds > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A member is more than 30 seconds behind.
      - alert: SkeinCannotSync
        expr: skein_sync_overdue_members > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node cannot obtain the writes of other members; `skeinctl cluster` names them.
      - alert: SkeinGossipTransportLost
        expr: skein_gossip_transport_lost_members > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: UDP or TCP does not work between this node and a live member.
      - alert: SkeinRelayPortUnreachable
        expr: skein_hop_unreachable_members > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The node cannot relay UdpRoutes and HTTP/3 to a live member; `skeinctl cluster` names the UDP port.
      - alert: SkeinJoinAddressUnanswered
        expr: skein_join_addresses_unanswered > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: An address in cluster.join does not resolve or does not answer.
      - alert: SkeinDiskReadOnly
        expr: skein_store_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node cannot write to its disk.
      - alert: SkeinDiskErrors
        expr: rate(skein_store_failed_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Writes to the node's database fail.
      # Every node has the same values of skein_problems, so these alerts fire once for the cluster.
      - alert: SkeinProblemCritical
        expr: max by (job, code) (skein_problems{severity="Critical"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Clients fail, or a node is lost. skeinctl problems has the subject and the remedy.
      - alert: SkeinProblemWarning
        expr: max by (job, code) (skein_problems{severity="Warning"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Skein works around a fault, or traffic will stop later. skeinctl problems has the subject and the remedy.
  - name: skein-kube
    rules:
      # The nodes cannot tell that the controller is gone. A controller that is removed for good fires this for a day.
      - alert: SkeinControllerMissing
        expr: max by (job) (max_over_time(skein_kube_leader[1d])) unless max by (job) (skein_kube_leader) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No controller leads, so changes in Kubernetes do not reach the nodes.
      - alert: SkeinControllerObjectsRejected
        expr: max by (job) (skein_kube_rejected_objects) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Skein refuses an object of the controller, such as a renewed certificate. The Kubernetes Events have the cause.
