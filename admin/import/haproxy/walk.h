/*
 * The state of the symbolic run of routes.c, from which decide.c concludes which tests hold.
 */
#ifndef SKEIN_ADMIN_IMPORT_HAPROXY_WALK_H
#define SKEIN_ADMIN_IMPORT_HAPROXY_WALK_H

#include "admin/import/haproxy/rules.h"

enum { ASSUMED_MAX = 32, EFFECTS_MAX = 256 };
enum verdict { NO, YES, UNDECIDED, UNSUPPORTED };

/* The rule sets that a request and its response pass through. */
enum part {
    FRONTEND_REQUEST,
    BACKEND_REQUEST,
    BACKEND_RESPONSE,
    FRONTEND_RESPONSE,
    BACKEND_AFTER,
    FRONTEND_AFTER,
    PARTS
};

struct walk {
    struct config *config;
    const struct entry *entry;
    struct list rules[PARTS]; /* those of the frontend that can apply to the host */
    const char *host;
    struct test *assumed[ASSUMED_MAX];
    json_t *failed[ASSUMED_MAX + 1]; /* by depth: keys of the tests that earlier routes cover */
    size_t depth;
    const struct rule *effects[EFFECTS_MAX];
    struct list results;
    bool has_raw;    /* an earlier route has pathForm: Raw */
    bool is_guarded; /* a rule or backend can refuse requests */
    bool is_exact;   /* tests of the Host compare it as it was received */
    bool is_loose;   /* hap_is_loose held for a test */
};

/* The progress of one request; copied for each case. */
struct state {
    enum part part;
    size_t next;
    struct section *backend;
    struct section *fallback;
    const struct rule *server; /* the use-server rule that applies */
    const struct line *line;   /* that chose the backend or the local response */
    const struct line *tested; /* whose tests were assumed last */
    json_t *local;             /* the local response */
    size_t effect_count;
    const struct line *applied; /* its other alternatives are skipped */
    const struct rule *allowed; /* ended its phase */
    const struct rule *doubted; /* may have ended its phase */
    json_t *exempt;             /* the networks for which it did */
    const struct rule *standby; /* selects its backend depending on `down` */
    const struct test *down;
    const struct rule *lost_allow; /* is left out, but may have ended its phase in HAProxy */
    json_t *allow_from;
    json_t *deny_from;
    json_t *policies;        /* auth and rateLimit */
    const struct line *auth; /* the first that asks for credentials */
};

struct view hap_view_of(const struct walk *walk, const struct state *state);
/* Whether earlier routes take all requests for which the tests with these keys hold. */
/* Whether a test with this verdict takes other spellings of a name for the plain one. */
bool hap_is_loose(const struct walk *walk, const struct test *test, enum verdict verdict);
bool hap_has_failed(const struct walk *walk, const char *key);
/* Takes a resolved test, and disregards its negation. */
enum verdict hap_decide(const struct walk *walk, const struct state *state,
                        const struct test *test);

/* when.c: the undecided tests of a header edit if they can be its `when`, or else none. */
struct list hap_when_of(const struct walk *walk, const struct state *state,
                        const struct rule *rule);
/* The view at the end of a case, whose assumptions may have decided a `when`. */
struct view hap_final_view(const struct walk *walk, const struct state *state);

#endif
