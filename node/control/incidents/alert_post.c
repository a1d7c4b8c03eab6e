/*
 * The thread that makes the requests to receivers, and the meaning of their results.
 */
#include "node/control/incidents/alert_post.h"

#include "node/base/mem.h"
#include "node/control/cluster/row_seal.h"
#include "node/tls/tls_err.h"

#include <string.h>
#include <time.h>
#include <utlist.h>

enum { POST_TIMEOUT_MS = 15000, RESPONSE_BYTES_MAX = 1 << 20, POLL_MS = 60000 };

struct alert_poster {
    struct mailbox results;
    struct fetch_client *client; /* NULL: the thread does not run */
    pthread_t thread;
    pthread_mutex_t lock; /* of the members below */
    struct alert_post *submitted;
    bool stops;
};

const char *post_failure_text(enum post_outcome outcome, uint32_t status, struct err_info *out)
{
    switch (outcome) {
    case POST_ACCEPTED:
    case POST_BODY_REFUSED:
    case POST_BAD_STATUS:
        (void)err_set(out, RC_PEER, "the receiver responds with status %u%s", status,
                      status / 100 == 3 ? ", and redirects are not followed" : "");
        return out->text;
    case POST_UNREACHABLE:
        return "the receiver's name does not resolve, or the connection or TLS handshake fails";
    case POST_TIMED_OUT:
        return "the receiver does not respond within 15 s";
    case POST_UNTRUSTED:
        return "the receiver's certificate is not trusted, or is for another name";
    case POST_BROKEN:
        return "the receiver sends no valid response";
    case POST_NO_URL:
        return "the url is missing, or the node cannot decrypt it";
    case POST_IMPOSSIBLE:
        break;
    }
    return "the node cannot load libcurl, or cannot start a thread";
}

static void hand_back(struct alert_poster *poster, struct alert_post *post)
{
    int rc = mailbox_post_mt(&poster->results, &post->mail);
    ASSERT(rc == RC_OK); /* it has no limit, and closes after the thread has ended */
}

/* ---- the thread ---- */

static enum post_outcome outcome_of(const struct fetch *fetch)
{
    switch (fetch->rc) {
    case RC_OK:
        if (fetch->status == 400 || fetch->status == 413 || fetch->status == 422) {
            return fetch->body != NULL ? POST_BODY_REFUSED : POST_BAD_STATUS;
        }
        return fetch->status / 100 == 2 ? POST_ACCEPTED : POST_BAD_STATUS;
    case RC_TIMEOUT:
        return POST_TIMED_OUT;
    case RC_AUTH:
        return POST_UNTRUSTED;
    default:
        return fetch->was_sent ? POST_BROKEN : POST_UNREACHABLE;
    }
}

static void start_post(struct fetch_client *client, struct alert_post *post, const char *body)
{
    post->headers[0] = body != NULL ? post->content_type : NULL;
    post->headers[1] = post->authorization;
    post->captures[0] = (struct fetch_header){"Date", post->date, sizeof(post->date)};
    post->fetch = (struct fetch){.url = post->url,
                                 .ca = post->ca,
                                 .headers = post->headers,
                                 .body = body,
                                 .body_len = body != NULL ? strlen(body) : 0,
                                 .timeout_ms = POST_TIMEOUT_MS,
                                 .needs_only_status = true,
                                 .keeps_nothing = true,
                                 .captures = post->captures};
    buf_init(&post->fetch.response, RESPONSE_BYTES_MAX);
    fetch_start(client, &post->fetch);
}

/* Returns false if the post continues with its second body. */
static bool end_post(struct fetch_client *client, struct alert_post *post)
{
    struct fetch *fetch = &post->fetch;
    fetch_cancel(client, fetch);
    buf_deinit(&fetch->response);
    if (!fetch->done) {
        post->result = (struct post_result){.outcome = POST_BROKEN};
        return true;
    }
    post->result = (struct post_result){outcome_of(fetch), fetch->status, fetch->retry_after_ms};
    if (post->result.outcome == POST_BODY_REFUSED && post->second_body != NULL &&
        fetch->body != post->second_body) {
        start_post(client, post, post->second_body);
        return false;
    }
    struct tm date = {0};
    if (strptime(post->date, "%a, %d %b %Y %H:%M:%S GMT", &date) != NULL && timegm(&date) > 0) {
        post->receiver_wall_ms = (uint64_t)timegm(&date) * 1000;
    }
    return true;
}

static void *run_posts(void *arg)
{
    struct alert_poster *poster = arg;
    struct alert_post *running = NULL, *post = NULL, *next = NULL;
    for (bool stops = false; !stops || running != NULL;) {
        fetch_poll(poster->client, stops ? 0 : POLL_MS);
        (void)pthread_mutex_lock(&poster->lock);
        struct alert_post *submitted = poster->submitted;
        poster->submitted = NULL;
        stops = poster->stops;
        (void)pthread_mutex_unlock(&poster->lock);
        DL_FOREACH (submitted, post) {
            start_post(poster->client, post, post->body);
        }
        DL_CONCAT(running, submitted);
        DL_FOREACH_SAFE (running, post, next) {
            if ((post->fetch.done || stops) && end_post(poster->client, post)) {
                DL_DELETE(running, post);
                hand_back(poster, post);
            }
        }
    }
    tls_err_leave_thread();
    return NULL;
}

/* ---- the control thread ---- */

static void on_result(void *owner UNUSED, struct mail *mail)
{
    struct alert_post *post = CONTAINER_OF(mail, struct alert_post, mail);
    post->done(post);
    secret_text_free(post->url);
    secret_text_free(post->authorization);
    mem_free(post->ca);
    mem_free(post->body);
    mem_free(post->second_body);
    mem_free(post);
}

struct alert_poster *alert_poster_new(uv_loop_t *loop)
{
    struct alert_poster *poster = mem_new(sizeof(*poster));
    (void)pthread_mutex_init(&poster->lock, NULL);
    mailbox_open(&poster->results, loop, SIZE_MAX, on_result, poster);
    return poster;
}

void alert_poster_send(struct alert_poster *poster, struct alert_post *post)
{
    if (poster->client == NULL) {
        struct err_info err = {0};
        poster->client = fetch_client_new(&err);
        if (poster->client != NULL &&
            pthread_create(&poster->thread, NULL, run_posts, poster) != 0) {
            fetch_client_free(poster->client);
            poster->client = NULL;
        }
    }
    if (poster->client == NULL || post->url == NULL) {
        post->result.outcome = post->url == NULL ? POST_NO_URL : POST_IMPOSSIBLE;
        hand_back(poster, post);
        return;
    }
    (void)pthread_mutex_lock(&poster->lock);
    DL_APPEND(poster->submitted, post);
    (void)pthread_mutex_unlock(&poster->lock);
    fetch_wake(poster->client);
}

static void on_results_closed(void *owner)
{
    struct alert_poster *poster = owner;
    (void)pthread_mutex_destroy(&poster->lock);
    mem_free(poster);
}

void alert_poster_stop(struct alert_poster *poster)
{
    if (poster->client != NULL) {
        (void)pthread_mutex_lock(&poster->lock);
        poster->stops = true;
        (void)pthread_mutex_unlock(&poster->lock);
        fetch_wake(poster->client);
        (void)pthread_join(poster->thread, NULL);
        fetch_client_free(poster->client);
    }
    mailbox_close(&poster->results, on_results_closed);
}
