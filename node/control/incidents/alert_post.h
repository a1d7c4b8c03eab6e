/*
 * Makes the requests to receivers, concurrently, on a thread that starts with the first one.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_INCIDENTS_ALERT_POST_H
#define SKEIN_NODE_CONTROL_INCIDENTS_ALERT_POST_H

#include "node/control/incidents/incident_rules.h"
#include "node/net/fetch.h"
#include "node/net/mailbox.h"

/* The post owns its texts, and all but `content_type` may be NULL. */
struct alert_post {
    char *url;
    char *ca;
    char *authorization; /* the whole header */
    const char *content_type;
    char *body;        /* NULL: GET */
    char *second_body; /* it follows if the receiver refuses the first */
    /* Runs later on the control thread, also when the poster stops. The post is then freed. */
    void (*done)(const struct alert_post *post);
    void *arg;

    struct post_result result;
    uint64_t receiver_wall_ms; /* from the Date header; 0: unknown */

    /* private */
    struct mail mail;
    struct alert_post *prev, *next;
    struct fetch fetch;
    const char *headers[3];
    struct fetch_header captures[2];
    char date[40];
};

struct alert_poster;

struct alert_poster *alert_poster_new(uv_loop_t *loop);
/* Takes the post, which is from mem_new. */
void alert_poster_send(struct alert_poster *poster, struct alert_post *post);
/* Ends all posts as failed, and frees the poster once the loop has turned. */
void alert_poster_stop(struct alert_poster *poster);

/* A clause about a failure. It has no part of the URL and nothing that the receiver wrote. */
const char *post_failure_text(enum post_outcome outcome, uint32_t status, struct err_info *out);

#endif
