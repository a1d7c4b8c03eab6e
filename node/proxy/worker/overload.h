/*
 * Load shedding: when a worker has run out of a resource, decides which clients lose their share.
 * Nothing is tracked per address until then. docs/reference/http.md describes the policy.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_OVERLOAD_H
#define SKEIN_NODE_PROXY_WORKER_OVERLOAD_H

#include "node/base/addr.h"

enum overload_resource {
    OVERLOAD_CONNECTIONS = 0,
    OVERLOAD_DESCRIPTORS, /* held by connections and by HTTP/2 streams */
    OVERLOAD_HANDSHAKES,
    OVERLOAD_RESOURCES,
};

/* In the order in which the holders of one source are shed. */
enum holder_state {
    HOLDER_IDLE = 0, /* between two requests */
    HOLDER_SILENT,   /* has not begun its first request */
    HOLDER_STALLED,  /* its request is incomplete and arrives slowly */
    HOLDER_ACTIVE,
};

/* A connection or stream that holds a unit of the resource. */
struct holder {
    /* Ends it. The owners of all other holders must stay valid until the event is over. */
    void (*shed)(const struct holder *holder);
    void *owner;
    int32_t stream_id;
    enum holder_state state;
    uint64_t since_ms;
    uint64_t tenant; /* of its route; 0: none, or several */

    uint64_t source; /* this and the next field are set by overload.c */
    size_t source_count;
};

enum { OVERLOAD_SOURCES_MAX = 16 };

/* The result of the last scan of a resource's holders. */
struct overload_survey {
    struct {
        uint64_t source;
        size_t count;
    } sources[OVERLOAD_SOURCES_MAX]; /* those with at least 1/OVERLOAD_SOURCES_MAX of all holders */
    size_t source_count;
    size_t heaviest;          /* holders of the heaviest source; 0: no source is heavy */
    uint64_t futile_until_ms; /* until then another scan would find nothing to shed */
    uint64_t hogged_until_ms;
    uint64_t tenant;        /* the one that has to give way */
    size_t tenant_heaviest; /* the highest source_count of its holders; 0: no tenant has to */
};

struct holder_list;

struct overload {
    /* Calls holder_list_add for each holder of the resource. */
    void (*list)(struct overload *overload, enum overload_resource resource,
                 struct holder_list *list);
    bool is_shared; /* set by `list`: the node may serve several tenants */
    struct overload_survey surveys[OVERLOAD_RESOURCES];
};

void holder_list_add(struct holder_list *list, const struct addr *client,
                     const struct holder *holder);

/* Sheds a batch of holders in favour of `newcomer` and returns their number. While the newcomer is
 * unknown (NULL), no active holder is shed. */
size_t overload_shed(struct overload *overload, enum overload_resource resource,
                     const struct addr *newcomer, uint64_t now_ms);

/* True if, as of the last overload_shed, one source or tenant keeps a large share for long. */
bool overload_is_hogged(const struct overload *overload, enum overload_resource resource,
                        uint64_t now_ms);

#endif
