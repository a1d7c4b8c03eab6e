/*
 * Accepts the node's connections, checks its requests with llhttp, and sends scripted responses.
 */
#include "tests/fuzz/scenario/endpoints.h"

#include "node/base/mem.h"
#include "tests/fuzz/scenario/clients.h"
#include "tests/fuzz/scenario/conduit.h"
#include "tests/fuzz/support/live_node.h"

#include <errno.h>
#include <llhttp.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

enum { CONNECTIONS_MAX = 4 * REQUESTS_MAX, HALF = RESPONSE_BYTES / 2 };

static struct accepted {
    struct conduit conduit;
    llhttp_t parser;
    unsigned endpoint, id;
    size_t received;
    uint64_t arrival; /* orders the unanswered requests; 0: it has none */
    bool has_begun, is_chunked;
} connections[CONNECTIONS_MAX];

static size_t used; /* no later connection is open */
static struct pollfd listeners[ENDPOINTS];
static bool was_posted[REQUESTS_MAX][2]; /* by request, and by whether it is a mirror's copy */
static uint64_t arrivals;

static int on_begin(llhttp_t *parser)
{
    struct accepted *connection = parser->data;
    ASSERT(connection->arrival == 0); /* the node does not pipeline */
    connection->id = 0;
    connection->received = 0;
    connection->has_begun = false;
    return 0;
}

static int on_url(llhttp_t *parser, const char *bytes, size_t len)
{
    struct accepted *connection = parser->data;
    for (size_t i = bytes[0] == '/'; i < len; i++) {
        connection->id = connection->id * 10 + (unsigned)(bytes[i] - '0');
    }
    return 0;
}

static int on_head(llhttp_t *parser)
{
    struct accepted *connection = parser->data;
    ASSERT(connection->id < REQUESTS_MAX);
    bool *has_arrived = &was_posted[connection->id][connection->endpoint == ENDPOINT_MIRROR];
    /* An endpoint that has sent its FIN only discards its input, so the node may repeat the
     * request. The repetition may even be read first. */
    if (!connection->conduit.is_half_closed) {
        ASSERT(!*has_arrived);
        *has_arrived = parser->method == HTTP_POST;
    }
    connection->arrival = connection->conduit.half_closes ? 0 : ++arrivals;
    return 0;
}

static int on_body(llhttp_t *parser, const char *bytes, size_t len)
{
    struct accepted *connection = parser->data;
    body_check(connection->id, bytes, len);
    connection->received += len;
    return 0;
}

static int on_complete(llhttp_t *parser)
{
    const struct accepted *connection = parser->data;
    ASSERT(connection->received == request_body_bytes(connection->id));
    return 0;
}

static void add_connection(unsigned endpoint, int fd)
{
    static const llhttp_settings_t settings = {.on_message_begin = on_begin,
                                               .on_url = on_url,
                                               .on_headers_complete = on_head,
                                               .on_body = on_body,
                                               .on_message_complete = on_complete};
    size_t i = 0;
    while (connections[i].conduit.is_open) {
        i++;
        ASSERT(i < CONNECTIONS_MAX);
    }
    used = MAX(used, i + 1);
    connections[i] = (struct accepted){.endpoint = endpoint};
    conduit_open(&connections[i].conduit, fd);
    llhttp_init(&connections[i].parser, HTTP_REQUEST, &settings);
    connections[i].parser.data = &connections[i];
}

static void close_connection(struct accepted *connection)
{
    conduit_reset(&connection->conduit);
    connection->arrival = 0;
}

static bool step(struct accepted *connection)
{
    const char *bytes = NULL;
    ssize_t len = conduit_receive(&connection->conduit, "endpoint", &bytes);
    if (len == 0) {
        close_connection(connection);
        return true;
    }
    ASSERT(len < 0 || llhttp_execute(&connection->parser, bytes, (size_t)len) == HPE_OK);
    return conduit_send(&connection->conduit) || len > 0;
}

bool endpoints_step(void)
{
    bool is_active = poll(listeners, ENDPOINTS, 0) != 0;
    for (unsigned i = 0; i < ENDPOINTS; i++) {
        for (int fd;
             listeners[i].revents != 0 && (fd = accept(listeners[i].fd, NULL, NULL)) >= 0;) {
            add_connection(i, fd);
        }
    }
    for (size_t i = 0; i < used; i++) {
        is_active |= connections[i].conduit.is_open && step(&connections[i]);
    }
    return is_active;
}

/* ---- reactions ---- */

static struct accepted *next_unanswered(uint64_t after)
{
    struct accepted *next = NULL;
    for (size_t i = 0; i < used; i++) {
        if (connections[i].arrival > after && (!next || connections[i].arrival < next->arrival)) {
            next = &connections[i];
        }
    }
    return next;
}

static void begin_response(struct accepted *connection, enum reaction reaction)
{
    struct buf *out = &connection->conduit.out;
    if (connection->has_begun) {
        return;
    }
    connection->has_begun = true;
    connection->is_chunked = reaction == REACT_BEGIN_CHUNKS;
    (void)buf_printf(out, "HTTP/1.1 %d Scripted\r\n",
                     reaction == REACT_FAIL ? STATUS_FAILED : STATUS_SERVED);
    if (connection->is_chunked) {
        (void)buf_puts(out, "Transfer-Encoding: chunked\r\n\r\n");
    } else {
        (void)buf_printf(out, "Content-Length: %d\r\n\r\n", RESPONSE_BYTES);
    }
    conduit_put_body(&connection->conduit, connection->id, HALF, connection->is_chunked);
}

static void end_response(struct accepted *connection)
{
    conduit_put_body(&connection->conduit, connection->id, HALF, connection->is_chunked);
    (void)buf_puts(&connection->conduit.out, connection->is_chunked ? "0\r\n\r\n" : "");
    connection->arrival = 0;
}

static void react(struct accepted *connection, enum reaction reaction)
{
    switch (reaction) {
    case REACT_SERVE:
    case REACT_FAIL:
    case REACT_SERVE_AND_CLOSE:
        begin_response(connection, reaction);
        end_response(connection);
        connection->conduit.half_closes = reaction == REACT_SERVE_AND_CLOSE;
        break;
    case REACT_BEGIN_BODY:
    case REACT_BEGIN_CHUNKS:
        begin_response(connection, reaction);
        break;
    case REACT_INTERIM:
    case REACT_GARBAGE:
        if (!connection->has_begun) {
            (void)buf_puts(&connection->conduit.out,
                           reaction == REACT_INTERIM ? "HTTP/1.1 103 Hints\r\n\r\n" : "?\r\n\r\n");
        }
        break;
    case REACT_CLOSE:
        connection->conduit.half_closes = true;
        connection->arrival = 0;
        break;
    case REACT_RESET:
    case REACTIONS:
        close_connection(connection);
        break;
    }
}

/* A position beyond the last request selects the last one. */
void endpoints_react(unsigned position, enum reaction reaction)
{
    struct accepted *chosen = next_unanswered(0);
    if (chosen == NULL) {
        return;
    }
    for (; position > 0 && next_unanswered(chosen->arrival) != NULL; position--) {
        chosen = next_unanswered(chosen->arrival);
    }
    react(chosen, reaction);
}

/* ---- listeners ---- */

static struct sockaddr_in address_of(unsigned index)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons(PORT_ENDPOINT + index),
                                .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

static int open_listener(unsigned index, int backlog)
{
    const struct sockaddr_in address = address_of(index);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    ASSERT(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0);
    ASSERT(bind(fd, (const void *)&address, sizeof(address)) == 0 && listen(fd, backlog) == 0);
    return fd;
}

/*
 * A listen queue holds one connection more than its backlog. Further connects get no reply. The
 * node may take a place first, so the connects that fill the queue must not block.
 */
static int open_full_listener(unsigned index)
{
    const struct sockaddr_in address = address_of(index);
    int fd = open_listener(index, 1);
    for (int i = 0; i < 2; i++) {
        int filler = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        ASSERT(connect(filler, (const void *)&address, sizeof(address)) == 0 ||
               errno == EINPROGRESS);
        ASSERT(close(filler) == 0);
    }
    return fd;
}

void endpoints_set_condition(unsigned index, enum condition condition)
{
    if (listeners[index].fd > 0) {
        (void)close(listeners[index].fd);
    }
    listeners[index] = (struct pollfd){.fd = -1};
    if (condition == CONDITION_UP) {
        listeners[index] = (struct pollfd){.fd = open_listener(index, SOMAXCONN), .events = POLLIN};
    } else if (condition == CONDITION_SILENT) {
        listeners[index].fd = open_full_listener(index);
    }
    for (size_t i = 0; i < used && condition == CONDITION_CRASHED; i++) {
        if (connections[i].endpoint == index) {
            close_connection(&connections[i]);
        }
    }
}

size_t endpoints_peak_load(void)
{
    size_t loads[ENDPOINTS] = {0}, peak = 0;
    for (size_t i = 0; i < used; i++) {
        loads[connections[i].endpoint] += connections[i].arrival != 0;
    }
    for (size_t i = 0; i < ENDPOINTS_MAIN; i++) {
        peak = MAX(peak, loads[i]);
    }
    return peak;
}

void endpoints_reset(void)
{
    for (unsigned i = 0; i < ENDPOINTS; i++) {
        endpoints_set_condition(i, CONDITION_CRASHED);
        endpoints_set_condition(i, CONDITION_UP);
    }
    used = 0;
}

void endpoints_forget(void)
{
    memset(was_posted, 0, sizeof(was_posted));
}
