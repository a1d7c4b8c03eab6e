"""Renders docs/reference/metrics.md from the metrics of real nodes."""

from support.exposition import Family

INTRODUCTION = """# Metrics reference

<!-- Generated from the help texts: SKEIN_UPDATE_DOCS=1 python3 -m pytest tests/process/observability -->

Every node exports Prometheus metrics (statistics) at `GET /metrics`. Some appear only while their feature is in use.
The [guide](../guides/observability.md) explains scraping and alerts, and
[Monitoring](monitoring.md#metrics) the label values and series limits.

## Start with these

These twenty metrics are enough for a first dashboard. Traffic is counted on each node, so sum it over the nodes.

| Metric | Question that it answers |
| --- | --- |
"""
FIRST = {
    "skein_ready": "Should this node get traffic?",
    "skein_problems": "Is anything wrong in the cluster? All nodes report the same values, so use `max`.",
    "skein_members": "How many nodes are alive?",
    "skein_member_lag_seconds": "Does a node lack recent configuration changes?",
    "skein_vip_owner": "Which node holds each virtual address?",
    "skein_responses_total": "What are the request rate and the error rate?",
    "skein_request_duration_seconds": "What latency do clients see?",
    "skein_answers_total": "Why did Skein itself respond, as with 502 or 429? See the [reasons](logs.md#reason-codes).",
    "skein_client_connections": "How many client connections are open?",
    "skein_route_responses_total": "Which route has the traffic or the errors?",
    "skein_route_duration_seconds": "Which route is slow?",
    "skein_backend_response_seconds": "How long does the application take to respond?",
    "skein_backend_connect_errors_total": "Which Backend refuses connections?",
    "skein_backend_queue_length": "Do requests wait for a connection slot?",
    "skein_backend_endpoints_available": "How many endpoints of a Backend can serve?",
    "skein_endpoint_verdict": "Which endpoint gets no requests, and why?",
    "skein_certificate_not_after_seconds": "When does a certificate expire?",
    "process_cpu_seconds_total": "How much CPU does the node use?",
    "process_resident_memory_bytes": "How much memory does it use?",
    "process_open_fds": "How close is it to `process_max_fds`, the open file limit?",
}
# Title, introduction, and the prefixes of the names without `skein_`. The longest matching prefix decides.
GROUPS = [
    ("Node and process", "Readiness, problems, crashes, CPU and memory of the node.",
     "process_ ready build_ node_ problems incidents_ blocked_ last_crash_ upgrade_ keeper_ control_ worker_"),
    ("Requests and responses", "Request rate, status codes, latency and bytes, in total and for each route.",
     "request response answers_ route_ match_ tunnels grpc_ compression_ mirror_"),
    ("Client connections", "Connections of clients, in total and for each listener.",
     "client_ listener_ proxy_header_"),
    ("HTTP/2 and HTTP/3", "Connections, streams and protocol errors of HTTP/2, HTTP/3 and QUIC.",
     "http2_ http3_ quic_"),
    ("TCP and UDP", "Layer 4 traffic. The TCP connections of each route are under [Requests](#requests-and-responses).",
     "tcp_ udp_ datagram_"),
    ("Backends and endpoints", "Traffic to upstream servers: connections, queues, retries, errors and DNS lookups.",
     "backend_ endpoint upstream_ retries_ fallback_ dns_"),
    ("Health checks", "Active health checks of endpoints, and the votes that nodes share.", "health_"),
    ("TLS and certificates", "Handshakes, certificate expiry, ACME orders, CRLs and session ticket keys.",
     "tls_ certificate acme_ crl ticket_"),
    ("Authentication and protection", "Logins, bans, the web application firewall, and cluster-wide limits.",
     "auth_ ban clients_blocked_ peers_ waf_ rate_limit_ lease"),
    ("Cache", "Cache hits and misses, memory, evictions and purges.", "cache_ purge"),
    ("Cluster members", "Membership, replication lag, clocks and the links between nodes.",
     "member join_ clock_ sync_ revision origins"),
    ("Objects and storage", "The stored configuration, its conflicts, and the node's database.",
     "objects conflicts quarantined deletions_ store_"),
    ("Virtual addresses and DNS zones", "Failover of virtual IP addresses, and the node's own name server.",
     "vip_ dns_zone_"),
    ("Shards and forwarding", "Which nodes own which hosts, and the traffic that nodes pass to each other.",
     "shard_ owner_ adaptive_ forward_ hop_"),
    ("Admin API", "Requests, watches and failed logins at the admin API.", "admin_"),
    ("Logs, traces and metrics", "What the node has written, exported or dropped.",
     "access_log_ log_ tracing_ metrics_"),
    ("Gossip", "Details of the protocol between nodes, for the diagnosis of a cluster.", "gossip_"),
]


def group_of(name: str) -> str:
    matches = [(len(prefix), title) for title, _, prefixes in GROUPS for prefix in prefixes.split()
               if name.removeprefix("skein_").startswith(prefix)]
    assert matches, f"add the prefix of {name} to GROUPS in tests/process/observability/metrics_page.py"
    return max(matches)[1]


def render(families: dict[str, Family]) -> str:
    assert set(FIRST) <= set(families)
    text = INTRODUCTION + "".join(f"| `{name}` | {question} |\n" for name, question in FIRST.items())
    for title, introduction, _ in GROUPS:
        text += f"\n## {title}\n\n{introduction}\n\n"
        text += "| Metric | Type | Labels | Description |\n| --- | --- | --- | --- |\n"
        for name, family in sorted(families.items()):
            if group_of(name) == title:
                labels = sorted({f"`{label}`" for _, pairs, _ in family.samples for label, _ in pairs if label != "le"})
                text += f"| `{name}` | {family.type} | {', '.join(labels)} | {family.help.rstrip('.')}. |\n"
    return text
