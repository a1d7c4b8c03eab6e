/*
 * Each query has its own c-ares channel. It therefore uses the current resolv.conf and a new source
 * port, and it can be cancelled alone. c-ares is the transport: servers, retries and TCP. This file
 * walks the search list and sends the A and AAAA lookups, because ares_search and ares_getaddrinfo
 * stop at a domain that fails and do not report that one of the two lookups failed.
 */
#include "node/net/dns/resolver_int.h"

#include "node/base/mem.h"

/* The successor of ares_query needs c-ares 1.28, and Debian 12 has 1.18. */
#define CARES_NO_DEPRECATED
#include <ares.h>
#include <string.h>
#include <utlist.h>

enum {
    TIMEOUT_MS = 2000,
    TRIES = 2,
    ALIAS_LOOKUPS_MAX = 8,
    TIMEOUTS_MAX = 2, /* in a row; then the servers count as down and search domains are skipped */
};

/* The lookup of one record type for the current candidate. */
struct dns_lookup {
    struct dns_query *query;
    int type; /* 0: this family is not wanted */
    enum { LOOKUP_DONE = 0, LOOKUP_DUE, LOOKUP_SENT } state;
    unsigned aliases;
    bool has_timed_out;
    struct dns_reply reply;
};

struct dns_socket {
    uv_poll_t poll;
    struct dns_query *query;
    int fd;
    int events;
    struct dns_socket *next;
};

struct dns_query {
    struct dns_client *client;
    struct dns_question question;
    struct dns_answer answer;
    struct dns_candidates candidates;
    size_t current;
    size_t origin; /* the index of question.origin; SIZE_MAX: none */
    struct dns_lookup lookups[DNS_FAMILIES];
    unsigned timeouts;
    bool has_response; /* a server has responded about the current candidate */
    bool has_name;     /* some candidate exists, without records of the type */
    char *failure;     /* the first one of the search */
    ares_channel channel;
    uv_timer_t timer;
    struct dns_socket *sockets;
    bool is_answered;
    struct fair_job job;
};

/* ---- lookups ---- */

static void fail_lookup(struct dns_lookup *lookup, const char *error)
{
    lookup->reply.outcome = DNS_FAILED;
    lookup->reply.error = error;
}

static void on_response(void *arg, int status, int timeouts, unsigned char *bytes, int len)
{
    (void)timeouts;
    struct dns_lookup *lookup = arg;
    struct dns_query *query = lookup->query;
    struct dns_reply *reply = &lookup->reply;
    lookup->state = LOOKUP_DONE;
    lookup->has_timed_out = status == ARES_ETIMEOUT;
    if (bytes != NULL && len > 0) {
        dns_message_read(bytes, (size_t)len, lookup->type, &query->answer.records, reply);
    } else if (status == ARES_EBADNAME || status == ARES_ENOTFOUND) {
        *reply = (struct dns_reply){.outcome = DNS_NO_NAME}; /* c-ares does not send this name */
    } else if (status == ARES_ECONNREFUSED && query->has_response) {
        /* c-ares 1.18 has this one status for SERVFAIL, REFUSED, NOTIMP and a failure of TCP. */
        fail_lookup(lookup, "the name server failed or refused to answer");
    } else {
        query->answer.is_server_closed = status == ARES_ECONNREFUSED;
        fail_lookup(lookup, ares_strerror(status));
    }
    if (reply->outcome == DNS_NO_NAME && (reply->has_alias || lookup->aliases > 0)) {
        fail_lookup(lookup, "the target of the CNAME does not exist");
    } else if (reply->outcome == DNS_ALIAS && ++lookup->aliases > ALIAS_LOOKUPS_MAX) {
        fail_lookup(lookup, "the CNAME chain is too long");
    } else if (reply->outcome == DNS_ALIAS) {
        lookup->state = LOOKUP_DUE;
    }
}

/* Sends the lookups that are due. Returns whether any lookup waits for a response. */
static bool send_lookups(struct dns_query *query)
{
    bool is_waiting = false;
    for (size_t i = 0; i < DNS_FAMILIES; i++) {
        struct dns_lookup *lookup = &query->lookups[i];
        if (lookup->state == LOOKUP_DUE) {
            char *name = lookup->aliases > 0 ? mem_printf("%s.", lookup->reply.name)
                                             : mem_strdup(query->candidates.names[query->current]);
            lookup->state = LOOKUP_SENT;
            ares_query(query->channel, name, ns_c_in, lookup->type, on_response, lookup);
            mem_free(name);
        }
    }
    /* A socket error in one call may have ended both lookups. */
    for (size_t i = 0; i < DNS_FAMILIES; i++) {
        is_waiting |= query->lookups[i].state != LOOKUP_DONE;
    }
    return is_waiting;
}

/* ---- the search ---- */

static void begin_candidate(struct dns_query *query)
{
    const struct dns_question *question = &query->question;
    const int types[DNS_FAMILIES] = {
        question->is_srv ? ns_t_srv : (question->family != AF_INET6 ? ns_t_a : 0),
        !question->is_srv && question->family != AF_INET ? ns_t_aaaa : 0,
    };
    for (size_t i = 0; i < DNS_FAMILIES; i++) {
        query->lookups[i] = (struct dns_lookup){
            .query = query, .type = types[i], .state = types[i] != 0 ? LOOKUP_DUE : LOOKUP_DONE};
    }
    query->has_response = false;
    query->answer.records.ttl_s = INT32_MAX;
}

static void end_with_records(struct dns_query *query)
{
    for (size_t i = 0; i < DNS_FAMILIES; i++) {
        /* NXDOMAIN for a name that has other records is a server's bug (RFC 4074, section 4.2). */
        enum dns_outcome outcome = query->lookups[i].reply.outcome;
        query->answer.outcomes[i] = outcome == DNS_NO_NAME ? DNS_FAILED : outcome;
    }
    query->answer.origin = query->candidates.names[query->current];
    query->is_answered = true;
}

/* After a failure, NXDOMAIN for other candidates does not prove that the name is gone. */
static void end_without_records(struct dns_query *query)
{
    for (size_t i = 0; i < DNS_FAMILIES; i++) {
        query->answer.outcomes[i] = query->failure != NULL ? DNS_FAILED : DNS_NO_NAME;
    }
    query->answer.error = query->failure != NULL
                              ? query->failure
                              : ares_strerror(query->has_name ? ARES_ENODATA : ARES_ENOTFOUND);
    query->is_answered = true;
}

/* A Backend's own servers may know different zones, so a name is missing only if all say so. */
static bool use_next_server(struct dns_query *query)
{
    const char *servers = query->question.servers;
    const char *comma = servers != NULL ? strchr(servers, ',') : NULL;
    if (comma == NULL || ares_set_servers_ports_csv(query->channel, comma + 1) != ARES_SUCCESS) {
        return false;
    }
    query->question.servers = comma + 1;
    return true;
}

/* All lookups of the current candidate are done: ends the search or begins the next candidate. */
static void evaluate_candidate(struct dns_query *query)
{
    const char *error = NULL;
    bool has_timed_out = false;
    for (size_t i = 0; i < DNS_FAMILIES; i++) {
        const struct dns_lookup *lookup = &query->lookups[i];
        if (lookup->reply.outcome == DNS_FOUND) {
            end_with_records(query);
            return;
        }
        error = error == NULL && lookup->reply.outcome == DNS_FAILED ? lookup->reply.error : error;
        has_timed_out |= lookup->has_timed_out;
        query->has_name |= lookup->type != 0 && lookup->reply.outcome == DNS_NO_DATA;
    }
    if (error == NULL && use_next_server(query)) {
        begin_candidate(query);
        return;
    }
    query->answer.has_origin_failed = error != NULL && query->current == query->origin;
    if (error != NULL && (query->failure == NULL || query->answer.has_origin_failed)) {
        mem_free(query->failure);
        query->failure =
            mem_printf("%s (query for %s)", error, query->candidates.names[query->current]);
    }
    query->timeouts = has_timed_out && !query->has_response ? query->timeouts + 1 : 0;
    do {
        query->current++;
    } while (query->current < query->candidates.count && query->timeouts >= TIMEOUTS_MAX &&
             query->current != query->origin && query->current != query->candidates.as_is);
    if (query->answer.has_origin_failed || query->current == query->candidates.count) {
        end_without_records(query);
    } else {
        begin_candidate(query);
    }
}

/* ---- events ---- */

static void on_timer(uv_timer_t *timer);

/* Runs after each call into c-ares, whose callbacks must not destroy their channel. */
static void finish_or_wait(struct dns_query *query)
{
    while (!query->is_answered && !send_lookups(query)) {
        evaluate_candidate(query);
    }
    if (query->is_answered) {
        dns_query_close(query); /* the memory stays until the loop has closed the timer */
        query->question.done(query->question.arg, &query->answer);
        return;
    }
    struct timeval most = {.tv_sec = 1};
    struct timeval storage;
    const struct timeval *left = ares_timeout(query->channel, &most, &storage);
    (void)uv_timer_start(&query->timer, on_timer,
                         (uint64_t)(left->tv_sec * 1000 + left->tv_usec / 1000 + 1), 0);
}

static void on_ready(uv_poll_t *poll, int status, int events)
{
    const struct dns_socket *sock = poll->data;
    sock->query->has_response |= status == 0 && (events & UV_READABLE) != 0;
    if (status < 0) {
        /* libuv stops polling after an error. c-ares reads the error from the socket. */
        events = sock->events;
        (void)uv_poll_start(poll, events, on_ready);
    }
    ares_process_fd(sock->query->channel, (events & UV_READABLE) != 0 ? sock->fd : ARES_SOCKET_BAD,
                    (events & UV_WRITABLE) != 0 ? sock->fd : ARES_SOCKET_BAD);
    finish_or_wait(sock->query);
}

static void on_socket_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

static void on_socket_state(void *arg, ares_socket_t fd, int readable, int writable)
{
    struct dns_query *query = arg;
    struct dns_socket *sock = NULL;
    LL_SEARCH_SCALAR(query->sockets, sock, fd, fd);
    int events = (readable ? UV_READABLE : 0) | (writable ? UV_WRITABLE : 0);
    if (sock == NULL) {
        sock = mem_new(sizeof(*sock));
        if (events == 0 || uv_poll_init_socket(query->client->loop, &sock->poll, fd) != 0) {
            mem_free(sock); /* the timeout ends the query */
            return;
        }
        sock->poll.data = sock;
        sock->query = query;
        sock->fd = fd;
        LL_PREPEND(query->sockets, sock);
    }
    sock->events = events;
    if (events != 0) {
        (void)uv_poll_start(&sock->poll, events, on_ready);
    } else {
        LL_DELETE(query->sockets, sock);
        uv_close((uv_handle_t *)&sock->poll, on_socket_closed);
    }
}

static void init_library(void)
{
    (void)ares_library_init(ARES_LIB_INIT_ALL); /* can fail only on Windows */
}

static void open_channel(struct dns_query *query)
{
    static uv_once_t once = UV_ONCE_INIT;
    uv_once(&once, init_library);
    int timeout_ms = query->question.timeout_ms;
    struct ares_options options = {.timeout = timeout_ms != 0 ? timeout_ms : TIMEOUT_MS,
                                   .tries = TRIES,
                                   .sock_state_cb = on_socket_state,
                                   .sock_state_cb_data = query};
    int status = ares_init_options(&query->channel, &options,
                                   ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_SOCK_STATE_CB);
    const char *servers =
        query->question.servers != NULL ? query->question.servers : query->client->servers;
    bool has_servers = servers == NULL || *servers != '\0';
    if (status == ARES_SUCCESS && servers != NULL && has_servers) {
        status = ares_set_servers_ports_csv(query->channel, servers);
    }
    if (status == ARES_SUCCESS && has_servers) {
        begin_candidate(query);
    } else {
        query->failure =
            mem_strdup(has_servers ? ares_strerror(status) : "all name servers are denied");
        query->answer.has_origin_failed = query->origin != SIZE_MAX;
        end_without_records(query);
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct dns_query *query = timer->data;
    if (query->channel == NULL) {
        open_channel(query);
    } else {
        ares_process_fd(query->channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
    }
    finish_or_wait(query);
}

/* ---- the queue ---- */

static void run_next(struct dns_client *client)
{
    struct fair_job *job;
    while ((job = fair_next(&client->queue, DNS_RUNNING_MAX, DNS_SPARE_SLOTS, NULL)) != NULL) {
        struct dns_query *query = CONTAINER_OF(job, struct dns_query, job);
        fair_start(&client->queue, job);
        /* With a delay of 0, queries that fail at once would all run in one turn of the loop. */
        (void)uv_timer_start(&query->timer, on_timer, 1, 0);
    }
}

struct dns_query *dns_query_start(struct dns_client *client, const struct dns_question *question)
{
    struct dns_query *query = mem_new(sizeof(*query));
    query->client = client;
    query->question = *question;
    query->origin = SIZE_MAX;
    dns_search_expand(question->search, question->name, &query->candidates);
    for (size_t i = query->candidates.count; i-- > 0 && question->origin != NULL;) {
        query->origin =
            strcmp(query->candidates.names[i], question->origin) == 0 ? i : query->origin;
    }
    (void)uv_timer_init(client->loop, &query->timer); /* cannot fail */
    query->timer.data = query;
    fair_add(&client->queue, &query->job, question->tenant, question->is_retry);
    run_next(client);
    return query;
}

static void on_query_closed(uv_handle_t *handle)
{
    struct dns_query *query = handle->data;
    dns_candidates_deinit(&query->candidates);
    mem_free(query->answer.records.addrs);
    mem_free(query->answer.records.services);
    mem_free(query->failure);
    mem_free(query);
}

void dns_query_close(struct dns_query *query)
{
    if (query == NULL) {
        return;
    }
    struct dns_client *client = query->client;
    if (query->channel != NULL) {
        ares_destroy(query->channel); /* calls on_socket_state for each socket */
    }
    fair_remove(&client->queue, &query->job);
    run_next(client);
    uv_close((uv_handle_t *)&query->timer, on_query_closed);
}
