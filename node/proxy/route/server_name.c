/*
 * Selects the host of a handshake; see server_name.h.
 */
#include "node/proxy/route/server_name.h"

#include "node/proxy/api/proxy_address_hosts.h"
#include "node/proxy/route/local_copy.h"

/* A client without a server name belongs to the host of the address that it has connected to, if
 * an operator wrote that host and it has a certificate for the address. Only an owner knows the
 * certificate, so a non-owner forwards. */
const struct host *server_name_host(const struct hosts *hosts, uint64_t table, const char *name,
                                    const char *address)
{
    const struct host *named = hosts_find_tls(hosts, table, name);
    if (address[0] == '\0' || hosts_find_tls(hosts, proxy_address_table(table), address) == NULL) {
        return named;
    }
    const struct host *host = hosts_find_tls(hosts, table, address);
    if (host == NULL || host->wildcard || host->tls == NULL ||
        (named != NULL && named->tls != NULL && named->tls->passthrough != NULL &&
         !host_is_forwarded(named))) {
        return named;
    }
    if (host_is_forwarded(host)) {
        bool is_relayed = host->tls->passthrough != NULL && !host->rules.rules[0].forward_refuse;
        return is_relayed ? host : named;
    }
    return host->tls->passthrough == NULL && host->tls->cert != NULL &&
                   tls_cert_covers(host->tls->cert, address)
               ? host
               : named;
}
