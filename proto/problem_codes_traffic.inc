/* Problems of endpoints, routes and certificates. */
X(EndpointUnresolved, EndpointUnresolved, WARNING, 0,
  "The DNS name of an endpoint does not resolve.",
  "Start the container or service of that name, correct the name or its DNS record, or repair the "
  "name server.")
X(EndpointDown, EndpointUnresolved, WARNING, 0, "An endpoint fails its health check.",
  "Repair or remove the endpoint, or correct the `healthCheck` of its Backend.")
X(EndpointUnreachable, EndpointUnresolved, WARNING, 0, "Connections to an endpoint fail.",
  "Start the application, check its address and any firewall or socket permissions, or "
  "remove the endpoint.")
X(EndpointHanging, EndpointUnresolved, WARNING, PROBLEM_NEEDS_TRAFFIC,
  "An endpoint accepts requests and does not respond.",
  "Restart the application. If other endpoints work, take it out with "
  "`skeinctl drain endpoint BACKEND/ADDRESS`.")
X(EndpointFailing, EndpointUnresolved, WARNING, PROBLEM_NEEDS_TRAFFIC,
  "An endpoint fails more requests than the others, or is ejected.",
  "Read the application's log. If other endpoints work, take it out with "
  "`skeinctl drain endpoint BACKEND/ADDRESS`.")
X(EndpointSlow, EndpointUnresolved, WARNING, PROBLEM_NEEDS_TRAFFIC,
  "An endpoint is much slower than the others, so it gets fewer requests.",
  "Check the load of its machine, or lower its `weight`.")
X(BackendDegraded, BackendDegraded, WARNING, PROBLEM_NEEDS_TRAFFIC,
  "Four or more endpoints of a Backend have problems.",
  "List them with `skeinctl get endpoints --troubled`, and look for a common cause.")
X(AgentLost, AgentLost, WARNING, 0,
  "No node hears from the agent that has registered endpoints of a Backend.",
  "Start `skeinctl register` or the agent again, check its token and the admin API, or remove the endpoints.")
X(TrafficFailing, TrafficFailing, CRITICAL, PROBLEM_NEEDS_TRAFFIC,
  "At least 5% of a route's requests fail, and no other problem explains it.",
  "Follow the message, or find the reason code with `skeinctl tail HOST` and read the "
  "application's log. If it stays a notice for lack of clients, have a `healthCheck` request "
  "a path that fails too.")
X(WafBypassed, WafBypassed, WARNING, 0,
  "Requests pass uninspected, because the WAF gives no verdict.",
  "Check `skein-waf` and its Backend.")
X(RequestsRefused, RequestsRefused, NOTICE, PROBLEM_JOINS_STATUS,
  "Skein refuses many requests of a route, for example with 429 or 403.",
  "If the clients are yours, raise the limit or correct the rule. Otherwise ban them.")
X(HandshakesRefused, HandshakesRefused, CRITICAL, PROBLEM_JOINS_STATUS,
  "Clients refuse the certificate of a host.",
  "Upload a certificate that covers the host, together with its intermediates.")
X(OnDemandImpaired, OnDemandImpaired, WARNING, 0,
  "A route with `tls.onDemand` approves no names: its `ask` Backend fails, or a limit is reached.",
  "Repair what the message names. Stored certificates keep serving, but are not renewed while `ask` fails.")
X(OnDemandUnrestricted, OnDemandUnrestricted, WARNING, 0,
  "The `ask` Backend of a route permits a random name, so strangers can cause orders.",
  "Make it respond with 403 or 404 for unknown names, or correct `tls.onDemand.ask.path`.")
X(CertificateInvalid, CertificateInvalid, CRITICAL, 0,
  "A Certificate that is in use has expired, is not valid yet, or cannot be used.",
  "Replace it with `skeinctl create certificate --force`, or delete it.")
X(CertificateExpiring, CertificateInvalid, WARNING, 0,
  "A Certificate that is in use has less than 7 days and a fifth of its lifetime left.", "Renew it. With ACME, see why the order fails.")
X(TlsMaterialOutdated, TlsMaterialOutdated, WARNING, PROBLEM_IS_EVIDENT,
  "An intermediate, CA, CRL or OCSP response has expired or expires soon.",
  "Replace what the message names.")
X(CrlFetchFailing, CrlFetchFailing, WARNING, 0,
  "The cluster cannot fetch a CRL, and has none or one that is getting old.",
  "Repair the server or `clientAuth.crlUrls`. Clients are refused once the list has expired.")
X(ForwardedKept, ForwardedKept, WARNING, 0,
  "An upgrade has kept `forwarded: Append`, with which applications get the forwarded headers of any client.",
  "Check that the addresses are your proxies. Then set `forwarded: Trusted` in Settings, and list them in `trustedProxies`. "
  "To keep `Append`, remove the annotation `skein.dev/kept-from`.")
X(GrantsKept, GrantsKept, NOTICE, PROBLEM_IS_EVIDENT,
  "An upgrade has granted tenants the local or protected addresses that they used.",
  "Review `grants` in `skeinctl describe KIND NAME`, and remove the annotation `skein.dev/kept-from`.")
X(ProblemsOmitted, ProblemsOmitted, WARNING, 0,
  "A node has found more problems than it can list.",
  "Repair those that are listed. `skeinctl get --troubled` has no such limit.")
