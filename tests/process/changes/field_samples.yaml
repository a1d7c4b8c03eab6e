# The changes of test_every_field.py. Each key is KIND/NAME of an object that the test serves, and each entry is merged
# into that object's spec; null removes a field. The test applies the entries in order. All its clients must be served
# under each of them: they come from 127.0.0.0/8, request /app/page, and carry a certificate and all kinds of credentials.
# `refuses` names the exceptions by protocol. $NAME stands for a value that the test provides.

Route/site:
- {host: renamed.site.test, aliases: [a.site.test], path: /app, priority: 5, listeners: [http, https, secure, plain]}
- {path: /app/page, pathType: Exact, pathForm: Raw, shareHost: true, skipInherited: [hsts]}
- {path: "/a.*", pathType: Regex, pathForm: Decoded, forwarded: Replace, accessLog: false, tracing: false}
- match:
    methods: [GET, POST]
    exactMethods: true
    clients: [127.0.0.0/8]
    headers: [{name: X-Absent, type: Exact, value: x, ignoreCase: true, invert: true}]
    query: [{name: absent, type: Present, invert: true}]
    cookies: [{name: absent, type: Present, invert: true}]
    paths: [{match: "/(.*)", replace: /$1}, {match: "/.*"}]
    values: [{name: "%{host}", type: Suffix, value: .test}]
- to:
  - backend: spare
    namespace: default
    weight: 3
    headers: {request: [{name: X-Target, value: a}]}
    rewrite: {replacePrefix: /v2/, host: spare.test}
  - {backend: web, rewrite: {replacePath: /other}}
  - {respond: {status: 202}}
- timeouts: {connect: 1m, client: 1m, server: 1m, tunnel: 1m, request: 5m, queue: 1m, clientFin: 1m, serverFin: 1m}
  limits: {bodyBytes: 1000, connections: 1000}
  retries: {attempts: 1, "on": [Status, Timeout], statuses: [502], perTry: 1m, backoff: 1ms, nonIdempotent: true,
            budgetPercent: 50, within: 1m}
- rewrite:
    replacePrefix: /v2/
    host: inner.test
    responses: true
    mergeSlashes: true
    query: [{action: Add, name: a, value: b, prepend: true}]
    location: &rules [{match: /a, replace: /b}]
    cookiePath: *rules
    refresh: *rules
    cookieDomain: [{match: a.test, replace: b.test}]
- {rewrite: {replacePath: /other}, dropUnusualHeaders: true, upgrades: false, bufferChunkedRequests: true, hashKey: "%{path}"}
- {to: null, redirect: {scheme: Https, host: moved.test, port: 444, replacePrefix: /v2/, status: 307,
                        query: [{name: a, value: b}]}}
- {to: null, redirect: {replacePath: /other}}
- {to: null, redirect: {url: "https://moved.test/", keepQuery: true}}
- {to: null, respond: {status: 202, contentType: text/html, body: fixed}}
- headers: &headers
    request:
    - {action: Add, name: X-Edit, value: "%{method}", omitEmpty: false, when: {methods: [GET]}}
    - {name: X-Secret, secretValue: secret}
    - {action: Replace, name: X-Old, match: "(.*)", value: new-$1}
    - {action: Delete, namePattern: X-Internal-*}
    response: [{name: X-Edit, value: a, always: true, statuses: [200-399]}]
    cookies: [{name: "app_*", secure: true, httpOnly: true, sameSite: Strict, partitioned: true}]
  hsts: &hsts {maxAge: 400d, includeSubdomains: true, preload: true}
  cors: {allowOrigins: ["https://other.test"], allowMethods: [GET], allowHeaders: [X-A], exposeHeaders: [X-B],
         allowCredentials: true, maxAge: 1h}
- allowFrom: [127.0.0.0/8]
  denyFrom: [192.0.2.0/24]
  denyMethods: [DELETE]
  clientAddress: {trustedProxies: [127.0.0.0/8], header: X-Real-IP, select: Last, readScheme: true}
- rateLimit: {requests: 100000, window: 2s, burst: 200000, key: Header, header: X-Token, scope: Node, connections: 1000,
              countRejected: true, exempt: [192.0.2.0/24], responseHeaders: true, status: 503}
  rateLimits: [{requests: 100000, scope: Cluster}, {requests: 100000, burst: 100000, delayAfter: 50000},
               {requests: 100000, burst: 100000, group: shared, reserve: 1}]
- {sticky: {enabled: true, cookie: route, sameSite: Strict, maxAge: 1h, secure: true, path: /app}}
- sticky: {header: X-Endpoint}
  captures: &captures {request: [{name: User-Agent, maxLength: 10}], response: [{name: Server}], cookies: [{name: a}]}
  errorPages: &pages [{status: 500, contentType: text/html, body: failed}]
  compression: &compression {enabled: true, mimeTypes: [text/*], minBytes: 1, algorithms: [Gzip]}
- mirrors: [{backend: spare, namespace: default, percent: 50}]
  fallback: {backend: spare, namespace: default, requestHeaders: [{name: X-A, value: a}], onConnectFailure: false}
  interceptErrors: [500]
  errorBackend: {backend: spare, namespace: default, requestHeaders: [{name: X-A, value: a}], localOnly: true}
- auth: {basic: {users: "ann:{PLAIN}secret\n", realm: site, userHeader: X-User, keepAuthorization: true}}
- auth:
    forward: {backend: spare, namespace: default, path: /auth, host: auth.test, responseHeaders: [X-User], signIn: /login,
              signInParameter: next, signInFor: All, timeout: 1m, requestHeaders: [{name: X-A, value: a}], method: POST}
- auth: {exempt: [127.0.0.0/8], forward: {backend: spare, userFrom: X-User}}
- auth:
    jwt: {secret: $JWT_SECRET, header: X-Token, cookie: token, query: token, issuer: issuer, audiences: [site], clockSkew: 5s,
          claimHeaders: [{claim: sub, header: X-User}], require: [{claim: sub, values: [ann]}]}
  rateLimits: [{requests: 100000, key: Claim, claim: sub}]
- auth: {jwt: {header: X-Signed, jwks: $JWKS}}
- auth: {jwt: {header: X-Signed, publicKeys: $PUBLIC_KEY}}
- auth:
    jwt:
      header: X-Signed
      jwksFrom: &source {backend: keys, namespace: default, path: /keys, host: keys.test, refresh: 1h}
- auth:
    jwt:
      header: X-Signed
      issuers: [{issuer: issuer, jwks: $JWKS, audiences: [site]}, {issuer: second, jwksFrom: *source},
                {issuer: third, publicKeys: $PUBLIC_KEY}]
- auth:
    apiKey: {keys: [{name: ann, key: $API_KEY}, {name: bob, sha256: $HASH}], header: X-Key, query: key, userHeader: X-User,
             keepKey: true}
- auth: # No client can have a session before the route has a provider, so these are exempt.
    exempt: [127.0.0.0/8]
    oidc: {issuer: $PROVIDER, clientId: app, clientSecret: client-secret, scopes: [groups], callbackPath: /callback,
           logoutPath: /logout, afterLogout: /bye, ca: $CA, sessionLifetime: 1h, accessTokenHeader: X-Access,
           idTokenHeader: X-Id, parameters: {prompt: login}, clockSkew: 5s, signInFor: All, discoveryUrl: $DISCOVERY,
           logoutUrl: "https://idp.test/logout", emailDomains: [site.test], refreshWithScope: true,
           claimHeaders: [{claim: sub, header: X-User}], require: [{claim: sub, values: [ann]}]}
- waf: # This Backend gives no verdict.
    {backend: spare, namespace: default, failOpen: true, mode: Block, level: 2, bodyBytes: 1000, oversize: Partial,
     timeout: 1m, streamTypes: [application/grpc], threshold: 10, allowMethods: [PUT],
     exclusions: [{rules: ["942100"], tags: [attack-sqli], variables: ["ARGS:a"], path: /app}],
     allowContentTypes: [{type: text/json, parser: Json}]}
- cache: {defaultTtl: 1m, maxTtl: 1h, objectBytes: 100000, staleWhileRevalidate: 1m, staleIfError: 1m, lockTimeout: 1s,
          requestDirectives: false, statuses: [200], purgeFrom: [127.0.0.0/8], tagHeader: X-Tags,
          key: {headers: [X-A], cookies: [a], query: [a], ignoreCookies: [b], ignoreHeaders: [X-B]}}
- {cache: {key: {ignoreQuery: [a]}}, tls: {certificate: second, tickets: false, connectionGroup: set/name, offloaded: true}}
- {host: "*.site.test", tls: {onDemand: {ask: {backend: spare, namespace: default, path: /ask, host: ask.test}, issuer: cluster-ca}}}
- {tls: {insecure: Redirect, redirectStatus: 301, redirectPort: 444, acme: true, certificate: null}}
- {tls: {termination: Reencrypt, destinationCa: $CA, serverName: a.site.test, verify: CaOnly, clusterCa: true,
         certificate: null}}
- {tls: {profile: Modern, http2: true, http3: true}}
- tls: &custom {profile: Custom, minVersion: "1.2", ciphers: [ECDHE-ECDSA-AES256-GCM-SHA384],
                ciphersuites: [TLS_AES_256_GCM_SHA384], groups: [P-256, X25519]}
- {tls: {http2: false, http3: true}}
- {tls: &optional {clientAuth: {policy: Optional, ca: $CA}}}
- tls: &required {clientAuth: {policy: Required, ca: $CAS, crl: $CRL, subjects: [CN=a*], subjectPattern: ann, verifyDepth: 2,
                              crlUrls: [$CRL_URL], crlInterval: 1h}}
  # Plaintext clients have no certificate.
  refuses: [h1c, h2c]

Route/stream:
- {tls: {alpn: [echo]}, to: [{backend: web, keepShare: true}]}
- {tls: {termination: Passthrough}}

Policy/site:
- {hosts: [a.site.test], priority: 1, description: changed, route: {hsts: *hsts, tls: {profile: Modern}}}
- {selector: "!absent", enforced: true, route: {allowFrom: [127.0.0.0/8], tls: *optional}, refuses: [h1c, h2c]}

Backend/web:
- {balance: Hash, hash: {"on": Header, name: X-Token}, slowStart: 1m, panicPercent: 30, allowNamespaces: [other]}
- endpoints:
  - {address: $ENDPOINT, weight: 5, zone: a, state: Drain}
  - {address: $SECOND, backup: true, agent: vm-1}
  preferZone: true
  orderedBackups: true
- endpoints:
  - address: $SECOND
    healthCheck: &own {port: $PORT, path: /own, bodyPattern: ok, enabled: true, interval: 1m, intervalDown: 1m, rise: 1, fall: 2}
  healthCheck: &check {type: Http, path: /health, host: health.test, method: GET, statuses: ["200"], headers: {X-A: a},
                       interval: 1m, timeout: 30s, rise: 1, fall: 5, port: $PORT, tls: false, body: ok, intervalDown: 30s,
                       sharing: Always, checkers: 1, closeOnDown: true, startDown: true}
  backupOnlyWhenDown: true
- {healthCheck: &pattern {type: Http, bodyPattern: ok}}
- {healthCheck: &steps {type: Tcp, steps: [{send: "echo\n", expect: echo}, {sendHex: 6563686f0a}]}}
- passiveCheck: {failures: 3, consecutive: true, window: 1m, eject: 1s, maxEjectedPercent: 30, "on": [Status], statuses: [502],
                 maxEject: 1m, probation: true}
  limits: {connectionsPerEndpoint: 500, requestsPerEndpoint: 500, queue: 500, queueTimeout: 1m, status: 429,
           overflowToBackups: true}
- {limits: {connectionsPerEndpoint: 500, scope: Cluster}, waitForEndpoint: 1s, connectFailureStatus: 502}
- {pool: {idlePerEndpoint: 1, idleTimeout: 1m, requestsPerConnection: 2}, lenientResponses: true, sendContinue: true,
   waitForRestart: 1s}
- {resolveInterval: 1m, resolveHold: 1m, nameservers: [$CLOSED]}
- {protocol: Http2}
- {protocol: Http2, healthCheck: &grpc {type: Grpc, service: app, fall: 10, interval: 1m, intervalDown: 1m}}
- {proxyProtocol: V1}
- {proxyProtocol: V2, proxyTlvs: [Tls, Authority]}
- tls: {enabled: true, ca: $CA, serverName: a.site.test, verify: Full, clientCertificate: second, profile: Old,
        subjectAltNames: ["*.site.test"], verifyDepth: 2, ciphers: HIGH, allowMissingCloseNotify: true,
        allowRenegotiation: true, allowLegacyServer: true}

Backend/listed:
- {balance: First, endpointOrder: [$SECOND, $ENDPOINT]}

Backend/raw:
- {clientPorts: {first: $TCP_PORT, last: $TCP_PORT}}

Endpoint/listed:
- {weight: 5, zone: a, agent: vm-1, healthCheck: *own}
- {state: Drain}
- {state: Disabled}
- {backup: true}

EndpointDrain/listed:
- {reason: changed}

TcpRoute/tcp:
- to: [{backend: spare, namespace: default, weight: 5, keepShare: true}]
  timeouts: {connect: 1m, queue: 1m, tunnel: 10m, clientFin: 1m, serverFin: 1m}
  retries: {attempts: 1, budgetPercent: 50, within: 1m}
  accessLog: false
- {allowFrom: [127.0.0.0/8], denyFrom: [192.0.2.0/24], allowPeers: [127.0.0.0/8], denyPeers: [192.0.2.0/24], proxyProtocol: false}
- {rateLimit: {requests: 100000}, rateLimits: [{connections: 1000}], limits: {connections: 1000}}
- {endPort: $TCP_PORT_ABOVE}
- {port: $TCP_PORT_BELOW, endPort: $TCP_PORT}

TcpRoute/tls:
- {tls: {certificate: second, profile: Modern, tickets: false, alpn: [echo]}, timeouts: {tlsInspect: 1m},
   nonTls: {backend: spare, namespace: default}}
- {tls: *custom}
- {tls: *required}
- {tls: {termination: Reencrypt, destinationCa: $CA, serverName: a.site.test, verify: CaOnly}}

UdpRoute/udp:
- {to: [{backend: udp, namespace: default, weight: 5}], idleTimeout: 1m, accessLog: false, limits: {flows: 1000, flowsPerClient: 1000}}
- {allowFrom: [127.0.0.0/8], denyFrom: [192.0.2.0/24], rateLimit: {requests: 100000}, responses: 1}
- {port: $TCP_PORT_BELOW, endPort: $TCP_PORT}

Listener/secure:
- {namespaces: [default], defaultCertificate: default/second, certificates: [default/second], strictSni: true, publicPort: 443}
- {allowPeers: [127.0.0.0/8], denyPeers: [192.0.2.0/24], nonTls: {backend: spare}}
- {proxyProtocol: false}

Listener/plain:
- {proxyProtocol: false}

Certificate/web:
- {chain: $NEW_CHAIN, key: $NEW_KEY, ocsp: $NEW_OCSP}
- {request: {hosts: ["*.site.test"], keyType: EcdsaP384, issuer: cluster-ca}} # the uploaded pair serves meanwhile
- {also: [{chain: $RSA_CHAIN, key: $RSA_KEY, ocsp: $RSA_OCSP}]}

AddressList/clients:
- {networks: [127.0.0.0/9, 192.0.2.0/24], allowNamespaces: [other], description: changed}

Namespace/default:
- description: changed
  cacheBytes: 1000000
  grants: [127.0.0.0/8, "10.1.0.5:8080", "*.site.test"]
  endpointPolicy: &addresses {allow: [127.0.0.0/8], deny: [192.0.2.0/24], clusterListeners: Deny, sockets: [/run/app]}
  quota: &quota {objects: 1000, endpoints: 1000, hosts: 1000, ports: 1000, storedBytes: 100000000, patternBytes: 100000000}

Settings/default:
- timeouts: {connect: 1m, client: 1m, server: 1m, tunnel: 10m, request: 5m, queue: 1m, clientFin: 1m, serverFin: 1m,
             clientHeader: 1m, keepAlive: 10m, tlsInspect: 1m, connectionAge: 1h}
  limits: {headerBytes: 16000, headerCount: 64, uriBytes: 2000, bodyBytes: 1000, connectionsPerClient: 1000,
           idlePerEndpoint: 1, handshakes: 100, http2Streams: 10}
- {forwarded: Trusted, trustedProxies: [127.0.0.0/8], dotSegments: Remove, mergeSlashes: true, denyFrom: [192.0.2.0/24],
   emptyRequests: Ignore, closedClient: Continue, blockCrashingRoutes: false, forgetDeadMembersAfter: 1h}
- {errorPages: *pages, headers: *headers, hsts: *hsts, captures: *captures, compression: *compression, headerNameCase: [X-EDIT],
   uniqueId: {header: X-Request-Id, format: "%{method}"}, accessLog: {enabled: false, format: combined, emptyRequests: true}}
- requiredHsts: [{domains: [other.test], minMaxAge: 1h, maxMaxAge: 2h, includeSubdomains: true, preload: false}]
  admission: {ownership: Shared, wildcards: false, allowedDomains: [site.test], deniedDomains: [other.test],
              wildcardOwnsSubdomains: true}
  endpointPolicy: *addresses
  namespaceQuota: *quota
  cache: {sizeBytes: 10000000, namespaceBytes: 1000000}
- retries: {attempts: 1, "on": [Status, Timeout], statuses: [502], perTry: 1m, nonIdempotent: true, budgetPercent: 50, within: 1m}
  balance: LeastConn
  healthCheck: *steps
- {encryptForwarding: true}
- tracing: {url: $COLLECTOR, percent: 50, followParent: Never, serviceName: edge, attributes: {a: b}, headers: a=b, ca: $CA}
  clusterCa: {names: [other.test], namespaces: [default], lifetime: 10d, root: 2, nextRoot: 3, intermediates: [$INTERMEDIATE]}
- {agentTimeout: 1h}
- alerts: {clusterName: edge, openAfter: 1h, closeAfter: 1h, heartbeat: {url: $DIRECTORY, interval: 1h, ca: $CA},
           webhooks: [{name: a, url: $DIRECTORY, format: Text, authorization: secret, ca: $CA, severity: Critical, namespaces: [default]}]}
- acme: # No route asks for a certificate, so the nodes contact none of these.
    directory: $DIRECTORY
    issuers: [{name: corp, names: [corp.test], namespaces: [default], directory: $SECOND_DIRECTORY, ca: $CA, profile: tlsserver,
               eab: {keyId: corp, hmacKey: AAAAAAAAAAAAAAAAAAAAAA}}]
    email: admin@site.test
    ca: $CA
    eab: {keyId: key, hmacKey: $HASH}
    challenge: Http01
    namespaceOrders: 5
    namespaceWindow: 1h
    retryInterval: 1m
    retainUnused: 1d
    profile: tlsserver
    checkHosts: true
    accountOrders: 5
    accountWindow: 1h
    fallback: {directory: $SECOND_DIRECTORY, ca: $CA, eab: {keyId: key, hmacKey: $HASH}, profile: tlsserver}
    dns:
    - {name: a, domains: [a.test], namespaces: [default], resolvers: [$CLOSED], checkServers: [$CLOSED], propagationTimeout: 1m,
       propagationDelay: 1s, cnameDomains: [b.test],
       rfc2136: {server: $CLOSED, keyName: key, secret: $HASH, algorithm: hmac-sha512, zone: a.test}}
    - {name: b, domains: [b.test], webhook: {url: $DIRECTORY, authorization: secret, ca: $CA}}
    - {name: c, domains: [c.test], command: true}
    - {name: d, domains: [d.test], dnsZone: lb.d.test}
- tls: {profile: Modern, defaultCertificate: default/second, strictSni: true, nonTls: {backend: spare},
        tickets: {enabled: false, rotation: 2h, life: 1h}}
- {tls: *custom}
- {tls: {http2: false}, refuses: [h2c]}
- {tls: {http3: false}, refuses: [h3]}
- {tls: *optional}
- {tls: *required, refuses: [h1c, h2c]}

Shard/all:
- {routeSelector: "!absent", namespaceSelector: "!absent", domain: apps.test, description: changed, owners: 1}
- {mode: Adaptive}
- {nodeSelector: $FRONT_SELECTOR}
- {nodeSelector: null}
- {nodeSelector: null, mode: Refuse}

Node/front:
- {labels: {zone: a}, publicAddresses: [192.0.2.1]}
- {drain: true}

# The nodes of a test share one machine, so a single node gets the changes of addresses.
alone:
  Listener/secure: &listener_addresses
  - {addresses: [$NODE_ADDRESS]}
  - {addresses: [0.0.0.0]}
  - {ipv6: true}
  Listener/plain: *listener_addresses
  TcpRoute/tcp: &route_addresses
  - {addresses: [$NODE_ADDRESS]}
  - {addresses: [0.0.0.0]}
  UdpRoute/udp: *route_addresses
