/*
 * DNS over TCP with timeouts and cancellation, and the addresses of configured servers.
 */
#include "node/control/dns/dns_client.h"

#include "node/base/byte_order.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/net/dns/resolver.h"
#include "proto/validate/acme_dns.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

enum {
    CONNECT_TIMEOUT_MS = 2500, /* allows for one lost SYN */
    QUERY_TIMEOUT_MS = 6000,
    DATAGRAM_TIMEOUT_MS = 700,
    DATAGRAM_ATTEMPTS = 3,
    CANCEL_CHECK_MS = 50,
    ADDRESSES_PER_NAME = 4,
};

/* ---- addresses ---- */

void dns_addresses_add(struct dns_addresses *addresses, const struct addr *address)
{
    if (addresses->count < DNS_ADDRESSES_MAX) {
        addresses->items[addresses->count++] = *address;
    }
}

bool dns_addresses_have(const struct dns_addresses *addresses, const struct addr *address)
{
    bool found = false;
    for (size_t i = 0; i < addresses->count; i++) {
        found |= addr_compare(&addresses->items[i], address) == 0;
    }
    return found;
}

int dns_addresses_resolve(struct dns_addresses *addresses, const char *server, struct err_info *err)
{
    struct acme_dns_server parsed;
    if (server == NULL || !acme_dns_parse_server(server, &parsed)) {
        return err_set(err, RC_INVALID, "the address of a DNS server is not valid");
    }
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    int code = getaddrinfo(parsed.host, NULL, &hints, &list);
    if (code != 0) {
        return err_set(err, RC_IO, "cannot resolve %s: %s", parsed.host, gai_strerror(code));
    }
    size_t counts[2] = {0}; /* by family, so that neither one displaces the other */
    for (const struct addrinfo *item = list; item != NULL; item = item->ai_next) {
        struct addr address;
        addr_from_sockaddr(item->ai_addr, &address);
        addr_set_port(&address, parsed.port);
        if (counts[item->ai_family == AF_INET]++ < ADDRESSES_PER_NAME / 2) {
            dns_addresses_add(addresses, &address);
        }
    }
    freeaddrinfo(list);
    return RC_OK;
}

void dns_addresses_add_system(struct dns_addresses *addresses)
{
    struct addr servers[RESOLVER_SYSTEM_SERVERS_MAX];
    size_t count = resolver_system_servers(servers);
    for (size_t i = 0; i < count; i++) {
        dns_addresses_add(addresses, &servers[i]);
    }
}

/* ---- one exchange; the static functions return 0 or an errno value ---- */

static struct dns_budget shortened(const struct dns_budget *budget, uint64_t timeout_ms)
{
    uint64_t deadline_ms = time_mono_ms() + timeout_ms;
    return (struct dns_budget){budget->cancelled, MIN(budget->deadline_ms, deadline_ms)};
}

static int check_budget(const struct dns_budget *budget)
{
    if (*budget->cancelled) {
        return ECANCELED;
    }
    return time_mono_ms() < budget->deadline_ms ? 0 : ETIMEDOUT;
}

static int await_socket(const struct dns_budget *budget, int fd, short events)
{
    struct pollfd item = {.fd = fd, .events = events};
    int error = check_budget(budget);
    while (error == 0 && poll(&item, 1, CANCEL_CHECK_MS) <= 0) {
        error = check_budget(budget);
    }
    return error;
}

static int connect_to(const struct dns_budget *budget, int fd, const struct addr *server)
{
    const struct dns_budget limit = shortened(budget, CONNECT_TIMEOUT_MS);
    int error = check_budget(&limit);
    if (error == 0 && connect(fd, &server->sa, addr_len(server)) != 0) {
        error = errno == EINPROGRESS ? await_socket(&limit, fd, POLLOUT) : errno;
    }
    socklen_t len = sizeof(error);
    if (error == 0 && getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0) {
        error = errno;
    }
    return error;
}

static int transfer(const struct dns_budget *budget, int fd, char *bytes, size_t len, bool sends)
{
    for (size_t done = 0; done < len;) {
        int error = await_socket(budget, fd, sends ? POLLOUT : POLLIN);
        if (error != 0) {
            return error;
        }
        ssize_t count = sends ? send(fd, bytes + done, len - done, MSG_NOSIGNAL)
                              : recv(fd, bytes + done, len - done, 0);
        if (count > 0) {
            done += (size_t)count;
        } else if (count == 0 || (errno != EAGAIN && errno != EINTR)) {
            return count == 0 ? ECONNRESET : errno;
        }
    }
    return 0;
}

static int send_message(const struct dns_budget *budget, int fd, const struct buf *request)
{
    char prefix[NS_INT16SZ];
    struct buf frame;
    put_be16(prefix, (uint16_t)request->len);
    buf_init(&frame, sizeof(prefix) + request->len);
    (void)buf_put(&frame, prefix, sizeof(prefix));
    (void)buf_put(&frame, request->data, request->len);
    int error = transfer(budget, fd, frame.data, frame.len, true);
    buf_deinit(&frame);
    return error;
}

static int receive_message(const struct dns_budget *budget, int fd, struct buf *response)
{
    char prefix[NS_INT16SZ] = {0};
    int error = transfer(budget, fd, prefix, sizeof(prefix), false);
    if (error != 0) {
        return error;
    }
    size_t len = get_be16(prefix);
    char *bytes = len >= NS_HFIXEDSZ ? buf_reserve(response, len) : NULL;
    error = bytes != NULL ? transfer(budget, fd, bytes, len, false) : EBADMSG;
    if (error == 0) {
        buf_grow(response, len);
    }
    return error;
}

int dns_exchange(const struct dns_budget *budget, const struct addr *server,
                 const struct buf *request, struct buf *response, struct err_info *err)
{
    int fd = socket(server->sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int error = fd >= 0 ? connect_to(budget, fd, server) : errno;
    bool is_connected = error == 0;
    error = error != 0 ? error : send_message(budget, fd, request);
    error = error != 0 ? error : receive_message(budget, fd, response);
    if (error == 0 && memcmp(request->data, response->data, NS_INT16SZ) != 0) {
        error = EBADMSG;
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    if (error == 0) {
        return RC_OK;
    }
    char text[ADDR_TEXT_MAX];
    const char *cause = strerrordesc_np(error);
    return err_set(err, is_connected ? RC_IO : RC_CLOSED, "%s %s over TCP: %s",
                   is_connected ? "no response from" : "cannot connect to",
                   addr_format(server, text), cause != NULL ? cause : "unknown error");
}

bool dns_responds_over_udp(const struct dns_budget *budget, const struct addr *server,
                           const char *zone)
{
    struct buf request;
    buf_init(&request, NS_PACKETSZ);
    int fd = socket(server->sa.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    bool is_open = fd >= 0 && connect(fd, &server->sa, addr_len(server)) == 0 &&
                   dns_wire_query(&request, (uint16_t)rng_secret_u64(), zone, ns_t_soa, false);
    bool responds = false;
    for (size_t i = 0; is_open && !responds && i < DATAGRAM_ATTEMPTS; i++) {
        const struct dns_budget limit = shortened(budget, DATAGRAM_TIMEOUT_MS);
        char id[NS_INT16SZ];
        responds = transfer(&limit, fd, request.data, request.len, true) == 0 &&
                   transfer(&limit, fd, id, sizeof(id), false) == 0 &&
                   memcmp(id, request.data, sizeof(id)) == 0;
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    buf_deinit(&request);
    return responds;
}

/* ---- queries ---- */

static int query_address(const struct dns_budget *budget, const struct addr *server,
                         const struct buf *request, const char *name, int type,
                         struct dns_response *ret_response, struct err_info *err)
{
    const struct dns_budget limit = shortened(budget, QUERY_TIMEOUT_MS);
    char text[ADDR_TEXT_MAX];
    struct buf message;
    buf_init(&message, NS_MAXMSG);
    int rc = dns_exchange(&limit, server, request, &message, err);
    if (rc == RC_OK && !dns_wire_read(&message, name, type, ret_response)) {
        rc = err_set(err, RC_INVALID, "%s sent a malformed response", addr_format(server, text));
    } else if (rc == RC_OK && ret_response->values == NULL) {
        rc = err_set(err, RC_AUTH, "%s responded with %s", addr_format(server, text),
                     dns_wire_rcode_name(ret_response->rcode));
    }
    buf_deinit(&message);
    return rc;
}

int dns_query(const struct dns_budget *budget, struct dns_addresses *addresses, const char *name,
              int type, bool wants_recursion, struct dns_response *ret_response,
              struct err_info *err)
{
    struct buf request;
    buf_init(&request, NS_PACKETSZ);
    bool is_valid =
        dns_wire_query(&request, (uint16_t)rng_secret_u64(), name, type, wants_recursion);
    int rc = err_set(err, RC_INVALID, "%s", is_valid ? "no address is known" : "invalid name");
    for (size_t i = 0; is_valid && rc != RC_OK && i < addresses->count; i++) {
        const struct addr address = addresses->items[i];
        struct err_info cause = {0};
        int result = query_address(budget, &address, &request, name, type, ret_response, &cause);
        if (result == RC_OK) {
            addresses->items[i] = addresses->items[0];
            addresses->items[0] = address;
            rc = RC_OK;
        } else if (i == 0 || result == RC_AUTH) {
            rc = err_set(err, result, "%s", cause.text);
        }
    }
    buf_deinit(&request);
    return rc;
}
