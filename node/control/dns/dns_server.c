/*
 * The DNS thread with its own loop; see dns_server.h.
 */
#include "node/control/dns/dns_server.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/crash_subject.h"
#include "node/base/match_budget.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/dns/dns_throttle.h"
#include "node/net/listener.h"
#include "node/net/loop.h"

#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <utlist.h>

enum {
    NICE_INCREMENT = 5,
    CPU_SHARE = 4, /* the thread uses one part in so many of a CPU */
    CPU_BURST_NS = 2 * 1000 * 1000,
    DEBT_MAX_NS = 1000 * 1000 * 1000, /* how long the thread stays slow after a flood */
    CONNECTIONS_MAX = 256,
    NETWORK_CONNECTIONS_MAX = 32,
    CONNECTION_QUERIES_MAX = 100, /* bounds how long pipelined queries keep others waiting */
    IDLE_MS = 5000,
    LINGER_MS = 1000,
    LENGTH_BYTES = 2,
    UNSENT_MAX = 2 * DNS_RESPONSE_MAX,
};

struct dns_port {
    struct dns_server *server;
    struct dns_socket socket;
    uv_poll_t poll;
    bool is_polled;
    struct listener *listener;
};

struct dns_connection {
    struct dns_connection *prev, *next; /* utlist, the oldest first; `prev` is NULL once evicted */
    struct dns_server *server;
    struct stream *stream;
    struct addr peer;
    struct cidr network;
    size_t queries;
    size_t len;
    uint8_t input[LENGTH_BYTES + DNS_QUERY_MAX];
};

struct dns_server {
    pthread_t thread;
    uv_loop_t loop;
    uv_async_t stop;
    uv_check_t pace;
    _Atomic(struct dns_table *) next_table; /* whoever takes it out owns it */
    struct dns_counters *counters;
    atomic_bool
        stops; /* the control thread waits, so queries that are already read get no answer */

    /* Only the thread uses the rest while it runs. */
    struct dns_table *table;
    struct dns_port *ports;
    size_t port_count;
    struct dns_connection *connections;
    size_t connection_count;
    struct dns_throttle *throttle;
    struct dns_throttle *tcp_throttle; /* apart, so that forged datagrams cannot spend it */
    struct datagram_batch *batch;
    struct datagram_queue *queue;
    struct rng rng;
    struct buf response;
    int64_t cpu_ns;       /* of the thread, when it was last paced */
    uint64_t paid_off_ns; /* when the share will have covered that time */
};

static void count(struct dns_server *server, enum dns_result result)
{
    atomic_fetch_add_explicit(&server->counters->queries[result], 1, memory_order_relaxed);
}

/* Returns false if there is no response. */
static bool respond(struct dns_server *server, const struct dns_request *request)
{
    if (atomic_load(&server->stops)) {
        return false;
    }
    if (atomic_load(&server->next_table) != NULL) {
        dns_table_free(server->table);
        server->table = atomic_exchange(&server->next_table, NULL);
    }
    enum dns_result result = dns_respond(server->table, request, &server->rng, &server->response);
    count(server, result);
    return result != DNS_RESULT_DROPPED;
}

/* Sleeps while the thread is ahead of its share. A priority alone would not protect the workers
 * from a CPU quota that they share with this thread. */
static void pace(struct dns_server *server)
{
    int64_t cpu_ns = thread_cpu_ns();
    uint64_t now_ns = time_mono_ns();
    uint64_t earliest_ns = now_ns - MIN(now_ns, (uint64_t)CPU_BURST_NS * CPU_SHARE);
    server->paid_off_ns =
        MAX(server->paid_off_ns, earliest_ns) + (uint64_t)(cpu_ns - server->cpu_ns) * CPU_SHARE;
    server->paid_off_ns = MIN(server->paid_off_ns, now_ns + DEBT_MAX_NS);
    server->cpu_ns = cpu_ns;
    if (server->paid_off_ns > now_ns + CPU_BURST_NS) {
        uint64_t wait_ns = MIN(server->paid_off_ns - now_ns, UINT64_C(100000000));
        (void)nanosleep(&(struct timespec){.tv_nsec = (long)wait_ns}, NULL);
    }
}

static void on_polled(uv_check_t *handle)
{
    pace(handle->data);
}

/* ---- UDP ---- */

static void answer_datagram(struct dns_port *port, const struct datagram *query)
{
    struct dns_server *server = port->server;
    struct dns_allowance *allowance =
        dns_throttle_admit(server->throttle, &query->path.peer, uv_now(&server->loop));
    if (allowance == NULL) {
        count(server, DNS_RESULT_DROPPED);
        return;
    }
    const struct dns_request request = {
        .bytes = query->bytes,
        .len = query->len,
        .family = addr_unmapped(&query->path.peer).sa.sa_family,
        .growth_max = dns_throttle_growth(server->throttle, allowance),
    };
    if (respond(server, &request)) {
        size_t len = server->response.len;
        dns_throttle_charge(server->throttle, allowance, len - MIN(len, query->len));
        datagram_queue_add(server->queue, &port->socket.udp, &query->path,
                           (const uint8_t *)server->response.data, len, 0);
    }
}

static void on_readable(uv_poll_t *handle, int status, int events UNUSED)
{
    struct dns_port *port = handle->data;
    struct dns_server *server = port->server;
    if (status < 0) { /* libuv has stopped the handle, and the read clears the error */
        (void)uv_poll_start(handle, UV_READABLE, on_readable);
    }
    if (datagram_batch_read(server->batch, port->socket.udp.fd, addr_port(&port->socket.address)) !=
        0) {
        return;
    }
    for (const struct datagram *query; (query = datagram_batch_next(server->batch)) != NULL;) {
        answer_datagram(port, query);
    }
    (void)datagram_queue_flush(server->queue); /* resolvers repeat a query */
}

/* ---- TCP ---- */

static void unlist(struct dns_connection *connection)
{
    if (connection->prev != NULL) {
        DL_DELETE(connection->server->connections, connection);
        connection->server->connection_count--;
        connection->prev = NULL;
    }
}

static void close_connection(struct dns_connection *connection)
{
    unlist(connection);
    stream_close(connection->stream, STREAM_LOCAL, NULL);
}

/* A connection and each of its queries count once. */
static bool is_within_budget(const struct dns_connection *connection)
{
    struct dns_server *server = connection->server;
    if (dns_throttle_admit(server->tcp_throttle, &connection->peer, uv_now(&server->loop)) !=
        NULL) {
        return true;
    }
    count(server, DNS_RESULT_DROPPED);
    return false;
}

static bool answer_message(struct dns_connection *connection)
{
    struct dns_server *server = connection->server;
    const struct dns_request request = {.bytes = connection->input + LENGTH_BYTES,
                                        .len = connection->len - LENGTH_BYTES,
                                        .is_tcp = true,
                                        .family = addr_unmapped(&connection->peer).sa.sa_family};
    connection->len = 0;
    connection->queries++;
    if (!is_within_budget(connection) || !respond(server, &request)) {
        return false;
    }
    size_t len = server->response.len;
    uint8_t *frame = mem_new(LENGTH_BYTES + len);
    put_be16(frame, (uint16_t)len);
    memcpy(frame + LENGTH_BYTES, server->response.data, len);
    int rc = stream_write(connection->stream, frame, LENGTH_BYTES + len);
    mem_free(frame);
    stream_deadline(connection->stream, IDLE_MS);
    return rc == RC_OK;
}

/* The size of the message that is being read, with its length, as far as it is known. */
static size_t expected_size(const struct dns_connection *connection)
{
    return connection->len < LENGTH_BYTES ? LENGTH_BYTES
                                          : LENGTH_BYTES + (size_t)get_be16(connection->input);
}

static void on_data(void *owner, const uint8_t *bytes, size_t len)
{
    struct dns_connection *connection = owner;
    while (len > 0 && connection->queries < CONNECTION_QUERIES_MAX) {
        size_t part = MIN(len, expected_size(connection) - connection->len);
        memcpy(connection->input + connection->len, bytes, part);
        connection->len += part;
        bytes += part;
        len -= part;
        if (expected_size(connection) > sizeof(connection->input) ||
            (connection->len == expected_size(connection) && !answer_message(connection))) {
            close_connection(connection);
            return;
        }
    }
    if (connection->queries == CONNECTION_QUERIES_MAX) {
        stream_finish(connection->stream, LINGER_MS);
    }
}

static void on_eof(void *owner)
{
    stream_finish(((struct dns_connection *)owner)->stream, LINGER_MS);
}

static void on_closed(void *owner, enum stream_reason reason UNUSED, const char *text UNUSED)
{
    unlist(owner);
    mem_free(owner);
}

static const struct stream_ops connection_ops = {
    .on_data = on_data,
    .on_eof = on_eof,
    .on_closed = on_closed,
    .write_cap_bytes = UNSENT_MAX,
};

/* A new connection replaces the oldest one, so idle connections cannot lock resolvers out. */
static void make_room(struct dns_server *server, const struct cidr *network)
{
    struct dns_connection *oldest = NULL;
    size_t same = 0;
    for (struct dns_connection *at = server->connections; at != NULL; at = at->next) {
        if (cidr_compare(&at->network, network) == 0 && same++ == 0) {
            oldest = at;
        }
    }
    if (same >= NETWORK_CONNECTIONS_MAX) {
        close_connection(oldest);
    } else if (server->connections != NULL && server->connection_count >= CONNECTIONS_MAX) {
        close_connection(server->connections);
    }
}

static void on_accept(void *owner, struct stream *stream)
{
    struct dns_server *server = owner;
    struct dns_connection *connection = mem_new(sizeof(*connection));
    stream_peer_addr(stream, &connection->peer);
    connection->server = server;
    connection->stream = stream;
    connection->network = dns_client_network(&connection->peer);
    stream_adopt(stream, &connection_ops, connection);
    if (!is_within_budget(connection)) {
        close_connection(connection);
        return;
    }
    make_room(server, &connection->network);
    DL_APPEND(server->connections, connection);
    server->connection_count++;
    stream_deadline(stream, IDLE_MS);
}

/* ---- the thread ---- */

static void close_handles(struct dns_server *server)
{
    for (size_t i = 0; i < server->port_count; i++) {
        listener_close(server->ports[i].listener, NULL, NULL);
        if (server->ports[i].is_polled) {
            uv_close((uv_handle_t *)&server->ports[i].poll, NULL);
        }
    }
    while (server->connections != NULL) {
        close_connection(server->connections);
    }
    uv_close((uv_handle_t *)&server->pace, NULL);
    uv_close((uv_handle_t *)&server->stop, NULL);
}

static void on_stop(uv_async_t *handle)
{
    close_handles(handle->data);
}

static void *run(void *arg)
{
    struct dns_server *server = arg;
    void *signal_stack = crash_stack_begin();
    (void)pthread_setname_np(pthread_self(), "skein-dns");
    /* On Linux this affects only the thread. If it fails, the share still applies. */
    (void)setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) + NICE_INCREMENT);
    server->cpu_ns = thread_cpu_ns();
    loop_run(&server->loop);
    crash_stack_end(signal_stack);
    return NULL;
}

static int open_port(struct dns_server *server, struct dns_port *port, struct err_info *err)
{
    int code = uv_poll_init(&server->loop, &port->poll, port->socket.udp.fd);
    if (code < 0) {
        return err_set(err, RC_IO, "cannot watch the DNS socket: %s", uv_strerror(code));
    }
    port->is_polled = true;
    port->poll.data = port;
    (void)uv_poll_start(&port->poll, UV_READABLE, on_readable); /* the arguments are valid */
    /* Evicted connections count for the listener until they are closed. */
    const struct listener_config config = {.streams_max = 2 * CONNECTIONS_MAX,
                                           .inherited = inherited_new(),
                                           .on_accept = on_accept,
                                           .owner = server};
    int copy = fcntl(port->socket.tcp_fd, F_DUPFD_CLOEXEC, 0);
    if (copy >= 0) {
        inherited_add(config.inherited, copy, "");
    }
    int rc = listener_open_tcp(&server->loop, &port->socket.address, &config, &port->listener, err);
    inherited_free(config.inherited);
    return rc;
}

static void free_server(struct dns_server *server)
{
    loop_close_clean(&server->loop);
    dns_table_free(server->table);
    dns_table_free(server->next_table);
    dns_throttle_free(server->throttle);
    dns_throttle_free(server->tcp_throttle);
    datagram_batch_free(server->batch);
    datagram_queue_free(server->queue);
    buf_deinit(&server->response);
    mem_free(server->ports);
    mem_free(server);
}

int dns_server_start(const struct dns_socket *sockets, size_t count, struct dns_table *table,
                     struct dns_counters *counters, struct dns_server **ret_server,
                     struct err_info *err)
{
    struct dns_server *server = mem_new(sizeof(*server));
    loop_init(&server->loop);
    int code = uv_async_init(&server->loop, &server->stop, on_stop);
    ASSERT(code == 0);                                 /* the loop already has the descriptor */
    (void)uv_check_init(&server->loop, &server->pace); /* neither call can fail */
    (void)uv_check_start(&server->pace, on_polled);
    server->stop.data = server->pace.data = server;
    server->counters = counters;
    server->table = table;
    server->throttle = dns_throttle_new(DNS_NETWORK_QUERIES);
    server->tcp_throttle = dns_throttle_new(DNS_NETWORK_TCP_QUERIES);
    server->batch = datagram_batch_new();
    server->queue = datagram_queue_new();
    rng_init(&server->rng, rng_secret_u64());
    buf_init(&server->response, DNS_RESPONSE_MAX);
    server->ports = mem_array(count, sizeof(*server->ports));
    server->port_count = count;
    int rc = RC_OK;
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        server->ports[i] = (struct dns_port){.server = server, .socket = sockets[i]};
        rc = open_port(server, &server->ports[i], err);
    }
    if (rc == RC_OK && pthread_create(&server->thread, NULL, run, server) != 0) {
        rc = err_set(err, RC_IO, "cannot start the DNS thread");
    }
    if (rc != RC_OK) {
        close_handles(server);
        free_server(server);
        return rc;
    }
    *ret_server = server;
    return RC_OK;
}

void dns_server_publish(struct dns_server *server, struct dns_table *table)
{
    dns_table_free(atomic_exchange(&server->next_table, table));
}

void dns_server_stop(struct dns_server *server)
{
    if (server != NULL) {
        atomic_store(&server->stops, true);
        (void)uv_async_send(&server->stop); /* it cannot fail on Linux */
        (void)pthread_join(server->thread, NULL);
        free_server(server);
    }
}
