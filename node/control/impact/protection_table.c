/*
 * For every field of every spec: what is lost when it is removed or loosened.
 *
 * A new field needs a row here, or tests/unit/node/control/impact/test_protection.c fails.
 *
 *   ACCESS, GUARD, TRAFFIC  The rule decides. ACCESS also applies when another route takes
 * requests. ELSEWHERE               The rule of another row reads the field, or impact.c or
 * takeover.c does. HARMLESS                No value removes protection or traffic, as far as a node
 * can know.
 *
 * Adding or rotating a credential is harmless, and so is every change that only tightens.
 */
#include "node/control/impact/protection_rules.h"

#include "node/proxy/udp/proxy_udp.h"
#include "proto/validate/route_waf.h"

#define ROW(message, name, class, ...)                                                             \
    {                                                                                              \
        .type = &skein__##message##__descriptor, .fields = (name), .loss = (class),                \
        .rule = __VA_ARGS__                                                                        \
    }
#define ACCESS(message, name, ...)  ROW(message, name, LOSS_ACCESS, __VA_ARGS__)
#define GUARD(message, name, ...)   ROW(message, name, LOSS_PROTECTION, __VA_ARGS__)
#define TRAFFIC(message, name, ...) ROW(message, name, LOSS_TRAFFIC, __VA_ARGS__)
#define ELSEWHERE(message, names)   ROW(message, names, LOSS_PROTECTION, NULL)
#define HARMLESS(message, names)    ROW(message, names, LOSS_PROTECTION, NULL)

#define FORWARDED_RANKS "Replace Append IfNone=Never"
#define VERIFY_RANKS    "Full CaOnly Skip"

const struct protection_row protection_rows[] = {
    /* ---- Route ---- */
    ACCESS(route_spec, "auth", rule_auth),
    ACCESS(route_spec, "allow_from", rule_allow_nets, .text = "deny_from"),
    ACCESS(route_spec, "respond", rule_denial),
    ACCESS(route_spec, "tls", rule_route_tls),
    GUARD(route_spec, "hsts", rule_kept),
    GUARD(route_spec, "cors", rule_if_both), /* a first `cors` is the purpose of its write */
    GUARD(route_spec, "rate_limit", rule_rate_limits),
    GUARD(route_spec, "rate_limits", rule_rate_limits),
    GUARD(route_spec, "limits", rule_nested),
    GUARD(route_spec, "headers", rule_nested),
    GUARD(route_spec, "forwarded", rule_ranked, .text = FORWARDED_RANKS),
    GUARD(route_spec, "client_address", rule_nested),
    GUARD(route_spec, "listeners", rule_listeners),
    GUARD(route_spec, "share_host", rule_stays_off),
    GUARD(route_spec, "drop_unusual_headers", rule_stays_on),
    GUARD(route_spec, "upgrades", rule_stays_off, .number = true),
    ELSEWHERE(route_spec, "deny_from host aliases path path_type path_form match priority to "
                          "redirect fallback"),
    HARMLESS(route_spec, "timeouts rewrite sticky retries access_log captures error_pages "
                         "compression mirrors intercept_errors error_backend"),
    ELSEWHERE(request_match, "methods headers query cookies exact_methods clients paths values"),
    ELSEWHERE(value_match, "name type value ignore_case invert"),
    ELSEWHERE(replacement, "match replace"),
    ELSEWHERE(target, "backend namespace weight respond"),
    HARMLESS(target, "headers rewrite keep_share"),
    HARMLESS(target_rewrite, "replace_prefix replace_path host"),
    ELSEWHERE(fixed_response, "status close"),
    HARMLESS(fixed_response, "content_type body"),
    ELSEWHERE(fallback, "backend namespace"),
    HARMLESS(fallback, "request_headers on_connect_failure"),
    HARMLESS(rewrite, "replace_prefix replace_path host responses location cookie_path query "
                      "merge_slashes cookie_domain"),
    HARMLESS(redirect, "scheme host port replace_prefix replace_path status query url keep_query"),
    HARMLESS(query_action, "action name value prepend"),
    HARMLESS(sticky, "enabled cookie same_site max_age secure path header"),
    HARMLESS(retries, "attempts on statuses per_try backoff"),
    HARMLESS(captures, "request response cookies"),
    HARMLESS(capture, "name max_length"),
    HARMLESS(error_page, "status content_type body"),
    HARMLESS(error_backend, "backend namespace request_headers local_only"),
    HARMLESS(compression, "mime_types min_bytes algorithms enabled"),
    HARMLESS(mirror, "backend namespace percent"),
    GUARD(client_address, "trusted_proxies", rule_trusted_proxies),
    GUARD(client_address, "select", rule_ranked, .text = "LastUntrusted=Last First"),
    HARMLESS(client_address, "header"),
    GUARD(route_limits, "body_bytes", rule_limit),
    GUARD(route_limits, "connections", rule_limit),
    ELSEWHERE(rate_limit, "requests window burst key scope connections exempt"),
    HARMLESS(rate_limit, "header claim response_headers status group"),
    GUARD(header_actions, "request", rule_request_edits),
    GUARD(header_actions, "response", rule_response_edits),
    ELSEWHERE(header_action, "action name"),
    HARMLESS(header_action, "value always omit_empty statuses"),
    GUARD(hsts, "max_age", rule_hsts_age),
    GUARD(hsts, "include_subdomains", rule_stays_on),
    GUARD(hsts, "preload", rule_stays_on),
    GUARD(cors, "allow_origins", rule_cors_origins),
    GUARD(cors, "allow_credentials", rule_stays_off),
    HARMLESS(cors, "allow_methods allow_headers expose_headers max_age"),

    /* ---- authentication; two different methods cannot be compared, and both authenticate ---- */
    ACCESS(route_auth, "exempt", rule_exempt_nets),
    ACCESS(route_auth, "jwt", rule_if_both),
    ACCESS(route_auth, "forward", rule_if_both),
    ELSEWHERE(route_auth, "basic api_key"),
    ELSEWHERE(basic_auth, "user_header"),
    HARMLESS(basic_auth, "users realm keep_authorization"),
    ELSEWHERE(api_key_auth, "user_header"),
    HARMLESS(api_key_auth, "keys header query keep_key"),
    HARMLESS(api_key, "name key sha256"),
    ACCESS(forward_auth, "path", rule_auth_query),
    ELSEWHERE(forward_auth, "backend namespace response_headers user_from"),
    HARMLESS(forward_auth,
             "host sign_in sign_in_parameter timeout request_headers sign_in_for method"),
    ACCESS(jwt_auth, "issuer", rule_issuers),
    ACCESS(jwt_auth, "audiences", rule_issuers, .number = 1),
    ACCESS(jwt_auth, "require", rule_required_claims),
    ELSEWHERE(jwt_auth, "issuers claim_headers jwks_from"),
    HARMLESS(jwt_auth, "jwks secret public_keys clock_skew cookie header query"),
    ELSEWHERE(jwt_issuer, "issuer audiences jwks_from"),
    HARMLESS(jwt_issuer, "jwks public_keys"),
    ELSEWHERE(jwks_source, "backend namespace"),
    HARMLESS(jwks_source, "path host refresh"),
    ACCESS(route_auth, "oidc", rule_if_both),
    ACCESS(oidc_auth, "issuer", rule_oidc_issuer),
    ACCESS(oidc_auth, "require", rule_required_claims),
    ACCESS(oidc_auth, "discovery_url", rule_oidc_issuer),
    ACCESS(oidc_auth, "email_domains", rule_email_domains),
    GUARD(oidc_auth, "ca", rule_ca_bundle),
    GUARD(oidc_auth, "session_lifetime", rule_limit, .number = UINT64_C(12) * 3600000),
    ELSEWHERE(oidc_auth, "claim_headers access_token_header id_token_header"),
    HARMLESS(oidc_auth, "client_id client_secret scopes callback_path logout_path after_logout "
                        "parameters clock_skew sign_in_for logout_url refresh_with_scope"),
    ELSEWHERE(claim_header, "claim header"),
    ELSEWHERE(claim_requirement, "claim values"),

    /* ---- WAF ---- */
    ACCESS(route_spec, "waf", rule_waf),
    GUARD(waf, "level", rule_not_lower, .number = WAF_DEFAULT_LEVEL),
    GUARD(waf, "threshold", rule_not_higher, .number = WAF_DEFAULT_THRESHOLD),
    GUARD(waf, "exclusions", rule_waf_exclusions),
    GUARD(waf, "body_bytes", rule_waf_body, .number = WAF_DEFAULT_BODY_BYTES),
    GUARD(waf, "oversize", rule_ranked, .text = "Reject Partial"),
    GUARD(waf, "fail_open", rule_stays_off),
    GUARD(waf, "stream_types", rule_waf_streams),
    ELSEWHERE(waf, "backend namespace mode"),
    GUARD(waf, "allow_content_types", rule_waf_parsers),
    HARMLESS(waf, "timeout allow_methods"), /* such requests are inspected like any other */
    ELSEWHERE(waf_content_type, "type parser"),
    ELSEWHERE(waf_exclusion, "rules tags variables path"),

    /* ---- response cache ---- */
    GUARD(route_spec, "cache", rule_if_both), /* a first `cache` is the purpose of its write */
    GUARD(cache, "key", rule_nested),
    GUARD(cache, "request_directives", rule_stays_off, .number = true),
    HARMLESS(cache, "default_ttl max_ttl object_bytes stale_while_revalidate stale_if_error "
                    "lock_timeout statuses tag_header"),
    GUARD(cache, "purge_from", rule_trusted_proxies),
    GUARD(cache_key, "headers", rule_key_headers),
    GUARD(cache_key, "cookies", rule_key_cookies),
    GUARD(cache_key, "ignore_headers", rule_ignored_headers),
    HARMLESS(cache_key, "query ignore_query ignore_cookies"), /* endpoints never see those */
    GUARD(settings_spec, "cache", rule_nested),
    GUARD(settings_cache, "namespace_bytes", rule_cache_quota),
    HARMLESS(settings_cache, "size_bytes"),
    GUARD(namespace_spec, "cache_bytes", rule_cache_quota),

    /* ---- TLS of a Route or TcpRoute ---- */
    ACCESS(route_tls, "client_auth", rule_client_auth),
    GUARD(route_tls, "termination", rule_termination),
    GUARD(route_tls, "insecure", rule_ranked, .text = "Deny=Redirect Allow"),
    GUARD(route_tls, "verify", rule_ranked, .text = VERIFY_RANKS),
    GUARD(route_tls, "destination_ca", rule_ca_bundle),
    GUARD(route_tls, "profile", rule_tls_profile),
    TRAFFIC(route_tls, "acme", rule_acme_renewal),
    ELSEWHERE(route_tls, "certificate min_version ciphers ciphersuites groups"),
    HARMLESS(route_tls,
             "redirect_status redirect_port server_name http2 http3 tickets alpn connection_group"),
    ACCESS(client_auth, "policy", rule_ranked, .text = "Required Optional Unverified Off"),
    ACCESS(client_auth, "ca", rule_ca_bundle),
    ACCESS(client_auth, "crl", rule_kept),
    ACCESS(client_auth, "subjects", rule_allow_list),
    ACCESS(client_auth, "subject_pattern", rule_kept),
    ACCESS(client_auth, "verify_depth", rule_kept),

    /* ---- TcpRoute ---- */
    ACCESS(tcp_route_spec, "allow_from", rule_allow_nets, .text = "deny_from"),
    ACCESS(tcp_route_spec, "allow_peers", rule_allow_nets, .text = "deny_peers"),
    ACCESS(tcp_route_spec, "tls", rule_route_tls),
    ACCESS(tcp_route_spec, "addresses", rule_listen_addresses),
    TRAFFIC(tcp_route_spec, "addresses", rule_listen_addresses),
    TRAFFIC(tcp_route_spec, "non_tls", rule_kept),
    TRAFFIC(tcp_route_spec, "proxy_protocol", rule_unchanged),
    GUARD(tcp_route_spec, "rate_limit", rule_rate_limits),
    GUARD(tcp_route_spec, "rate_limits", rule_rate_limits),
    GUARD(tcp_route_spec, "limits", rule_nested),
    ELSEWHERE(tcp_route_spec, "deny_from deny_peers port to"),
    HARMLESS(tcp_route_spec, "timeouts retries access_log"),
    GUARD(tcp_route_limits, "connections", rule_limit),
    ELSEWHERE(backend_reference, "backend namespace"),

    /* ---- UdpRoute ---- */
    ACCESS(udp_route_spec, "allow_from", rule_allow_nets, .text = "deny_from"),
    ACCESS(udp_route_spec, "addresses", rule_listen_addresses),
    TRAFFIC(udp_route_spec, "addresses", rule_listen_addresses),
    GUARD(udp_route_spec, "rate_limit", rule_rate_limits),
    GUARD(udp_route_spec, "limits", rule_nested),
    ELSEWHERE(udp_route_spec, "deny_from port to"),
    HARMLESS(udp_route_spec, "idle_timeout responses access_log"),
    GUARD(udp_route_limits, "flows", rule_limit, .number = PROXY_UDP_FLOWS),
    GUARD(udp_route_limits, "flows_per_client", rule_limit),

    /* ---- Listener ---- */
    GUARD(listener_spec, "allow_peers", rule_allow_nets, .text = "deny_peers"),
    GUARD(listener_spec, "namespaces", rule_allow_list),
    GUARD(listener_spec, "strict_sni", rule_strict_sni),
    GUARD(listener_spec, "addresses", rule_listen_addresses),
    TRAFFIC(listener_spec, "addresses", rule_listen_addresses),
    TRAFFIC(listener_spec, "non_tls", rule_kept),
    TRAFFIC(listener_spec, "proxy_protocol", rule_unchanged),
    GUARD(listener_spec, "protocol", rule_ranked, .text = "Https Http"),
    ELSEWHERE(listener_spec, "deny_peers port default_certificate certificates"),

    /* ---- Backend and Endpoint ---- */
    GUARD(backend_spec, "tls", rule_backend_tls),
    GUARD(backend_spec, "limits", rule_nested),
    GUARD(backend_spec, "allow_namespaces", rule_grants),
    GUARD(backend_spec, "waf_only", rule_stays_on),
    GUARD(backend_spec, "deny_local_addresses", rule_stays_on),
    ELSEWHERE(backend_spec, "endpoints"),
    HARMLESS(backend_spec, "balance hash health_check passive_check slow_start protocol "
                           "proxy_protocol pool panic_percent resolve_interval resolve_hold "
                           "proxy_tlvs ordered_backups endpoint_order prefer_zone"),
    GUARD(backend_tls, "enabled", rule_stays_on, .number = true),
    GUARD(backend_tls, "verify", rule_ranked, .text = VERIFY_RANKS),
    GUARD(backend_tls, "ca", rule_ca_bundle),
    GUARD(backend_tls, "profile", rule_ranked, .text = "Modern Intermediate Old"),
    GUARD(backend_tls, "subject_alt_names", rule_allow_list),
    GUARD(backend_tls, "verify_depth", rule_kept),
    GUARD(backend_tls, "ciphers", rule_kept),
    TRAFFIC(backend_tls, "client_certificate", rule_kept),
    HARMLESS(backend_tls, "server_name"),
    GUARD(backend_limits, "connections_per_endpoint", rule_limit),
    GUARD(backend_limits, "requests_per_endpoint", rule_limit),
    GUARD(backend_limits, "scope", rule_ranked, .text = "Cluster Node"),
    HARMLESS(backend_limits, "queue queue_timeout"),
    HARMLESS(backend_pool, "idle_per_endpoint idle_timeout requests_per_connection"),
    HARMLESS(hash, "on name"),
    HARMLESS(health_check, "type path host method statuses headers interval timeout rise fall port "
                           "tls service body interval_down sharing checkers body_pattern "
                           "close_on_down start_down steps"),
    HARMLESS(check_step, "send send_hex expect"),
    HARMLESS(passive_check, "failures window eject max_ejected_percent"),
    ELSEWHERE(backend_endpoint, "address weight state"),
    HARMLESS(backend_endpoint, "backup health_check zone"),
    ELSEWHERE(endpoint_spec, "backend address weight state"),
    HARMLESS(endpoint_spec, "backup health_check zone"),
    HARMLESS(endpoint_check, "port path body_pattern enabled interval interval_down rise fall"),
    HARMLESS(endpoint_drain_spec, "reason"),

    /* ---- Settings and Namespace ---- */
    GUARD(settings_spec, "endpoint_policy", rule_nested),
    GUARD(settings_spec, "trusted_proxies", rule_trusted_proxies),
    GUARD(settings_spec, "tls", rule_nested),
    GUARD(settings_spec, "admission", rule_nested),
    GUARD(settings_spec, "hsts", rule_kept),
    GUARD(settings_spec, "required_hsts", rule_required_hsts),
    GUARD(settings_spec, "limits", rule_nested),
    GUARD(settings_spec, "timeouts", rule_nested),
    GUARD(settings_spec, "headers", rule_nested),
    GUARD(settings_spec, "forwarded", rule_ranked, .text = FORWARDED_RANKS),
    GUARD(settings_spec, "dot_segments", rule_ranked, .text = "Refuse=Remove Keep"),
    GUARD(settings_spec, "encrypt_forwarding", rule_stays_on),
    GUARD(settings_spec, "block_crashing_routes", rule_stays_on, .number = true),
    GUARD(settings_spec, "acme", rule_if_both), /* impact.c reports the renewals that would end */
    HARMLESS(settings_spec, "error_pages retries balance health_check access_log captures "
                            "unique_id header_name_case compression empty_requests closed_client "
                            "forget_dead_members_after merge_slashes"),
    GUARD(settings_tls, "client_auth", rule_client_auth),
    GUARD(settings_tls, "profile", rule_tls_profile),
    GUARD(settings_tls, "strict_sni", rule_stays_on),
    TRAFFIC(settings_tls, "non_tls", rule_kept),
    ELSEWHERE(settings_tls, "min_version ciphers ciphersuites groups default_certificate"),
    HARMLESS(settings_tls, "http2 http3 tickets"),
    HARMLESS(settings_tickets, "enabled rotation life"),
    GUARD(settings_limits, "body_bytes", rule_limit),
    GUARD(settings_limits, "connections_per_client", rule_limit),
    GUARD(settings_limits, "handshakes", rule_limit, .number = 4096),
    HARMLESS(settings_limits,
             "header_bytes header_count uri_bytes idle_per_endpoint http2_streams"),
    GUARD(timeouts, "client_header", rule_limit, .number = 10000),
    HARMLESS(timeouts, "connect client server tunnel request queue client_fin server_fin "
                       "keep_alive tls_inspect"),
    GUARD(admission, "ownership", rule_ranked, .text = "Strict Shared"),
    GUARD(admission, "wildcards", rule_stays_off, .number = true),
    GUARD(admission, "allowed_domains", rule_allowed_domains),
    GUARD(admission, "denied_domains", rule_denied_domains),
    GUARD(admission, "wildcard_owns_subdomains", rule_stays_on),
    ELSEWHERE(required_hsts, "domains min_max_age include_subdomains preload"),
    HARMLESS(required_hsts, "max_max_age"),
    TRAFFIC(acme, "directory", rule_acme_directory),
    GUARD(acme, "namespace_orders", rule_limit, .number = 30),
    HARMLESS(acme, "email ca eab challenge namespace_window retry_interval retain_unused"),
    GUARD(acme, "dns", rule_acme_dns_grants),
    TRAFFIC(acme, "dns", rule_acme_dns_renewals),
    ELSEWHERE(acme_dns, "name domains namespaces cname_domains"),
    HARMLESS(acme_dns,
             "rfc2136 webhook resolvers check_servers propagation_timeout propagation_delay"),
    HARMLESS(acme_rfc2136, "server key_name secret algorithm zone"),
    HARMLESS(acme_webhook, "url authorization ca"),
    HARMLESS(acme_eab, "key_id hmac_key"),
    HARMLESS(unique_id, "header format"),
    HARMLESS(route_spec, "tracing"),
    GUARD(settings_spec, "tracing", rule_if_both),
    GUARD(tracing, "headers", rule_kept), /* a new url drops them, and no read would show it */
    HARMLESS(tracing, "url percent follow_parent service_name attributes ca"),
    HARMLESS(settings_access_log, "enabled format empty_requests"),
    GUARD(namespace_spec, "endpoint_policy", rule_nested),
    HARMLESS(namespace_spec, "description"),
    GUARD(endpoint_policy, "allow", rule_allow_nets, .text = "deny"),
    GUARD(endpoint_policy, "cluster_listeners", rule_ranked, .text = "Deny ByWriter Allow"),
    ELSEWHERE(endpoint_policy, "deny"),

    /* ---- other kinds ---- */
    TRAFFIC(certificate_spec, "also", rule_kept),
    ELSEWHERE(certificate_spec, "chain key"),
    HARMLESS(certificate_spec, "ocsp"),
    HARMLESS(certificate_pair, "chain key ocsp"),
    GUARD(token_spec, "role", rule_ranked, .text = "Viewer Editor Admin"),
    GUARD(token_spec, "namespace", rule_token_namespace),
    GUARD(token_spec, "expires", rule_kept),
    HARMLESS(token_spec, "hash description"),
    ELSEWHERE(shard_spec, "route_selector namespace_selector node_selector domain mode"),
    HARMLESS(shard_spec, "owners description"),
    ELSEWHERE(node_spec, "labels"),
    HARMLESS(node_spec, "drain"),
    ELSEWHERE(virtual_address_spec, "address"),
    HARMLESS(virtual_address_spec,
             "interface shard node_selector prefer quorum mode detection_time"),

    /* ---- values ---- */
    ELSEWHERE(duration, "ms"),
    ELSEWHERE(time, "wall_ms"),
    ELSEWHERE(pair, "key value"),
};

const size_t protection_row_count = ARRAY_LEN(protection_rows);
