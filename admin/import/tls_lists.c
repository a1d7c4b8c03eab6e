/*
 * Translates lists of ciphers, cipher suites and groups; see tls_lists.h.
 */
#include "admin/import/tls_lists.h"

#include "node/tls/tls_cipher_list.h"
#include "proto/codec/json_path.h"

/* The ciphers of the profile Intermediate. Browsers refuse HTTP/2 with most others. */
#define CURRENT_CIPHERS "ECDHE-*-AES*-GCM-* ECDHE-*-CHACHA20-*"

enum { CURRENT_CIPHER_COUNT = 6, EXPANSION_WORK = 2048 };

static void put_custom(json_t *tls, const char *field, json_t *names)
{
    if (text_at_is(tls, "profile", "Modern")) {
        put(tls, "minVersion", json_string("1.3"));
    } else if (text_at_is(tls, "profile", "Old")) {
        put(tls, "minVersion", json_string("1.0"));
    }
    put(tls, "profile", json_string("Custom"));
    put(tls, field, json_incref(names));
}

void import_put_tls_names(struct draft *draft, json_t *tls, const char *field, const char *list)
{
    json_t *names = draft_keep(draft, json_array());
    for (char *rest = draft_printf(draft, "%s", list); rest != NULL;) {
        const char *name = strsep(&rest, ":");
        /* OpenSSL skips other words among cipher suites, where they are a common mistake. */
        if (*name != '\0' && (!same(field, "ciphersuites") || after(name, "TLS_") != NULL)) {
            (void)json_array_append_new(names, json_string(name + strspn(name, "?*")));
        }
    }
    if (json_array_size(names) > 0) {
        put_custom(tls, field, names);
    }
}

struct ciphers {
    json_t *names;
    size_t current; /* these come first */
};

static void add_cipher(void *ctx, const char *name)
{
    struct ciphers *found = ctx;
    size_t at =
        draft_is_listed(name, CURRENT_CIPHERS) ? found->current++ : json_array_size(found->names);
    (void)json_array_insert_new(found->names, at, json_string(name));
}

bool import_put_ciphers(struct draft *draft, json_t *tls, const char *list, bool has_dhe)
{
    /* PROFILE=SYSTEM leaves the choice to the operating system. */
    if (among(list, " PROFILE=SYSTEM") || text_at_is(tls, "profile", "Modern") ||
        text_at_is(tls, "minVersion", "1.3") || !draft_spend(draft, EXPANSION_WORK)) {
        return true;
    }
    struct ciphers found = {.names = draft_keep(draft, json_array())};
    /* Unless they are named, two rare families would only double the length of each route. */
    bool names_rare = draft_is_listed(list, "*ARIA* *CAMELLIA*");
    tls_cipher_list_each(draft_printf(draft, "%s%s%s", list, has_dhe ? "" : ":!kDHE",
                                      names_rare ? "" : ":!ARIA:!CAMELLIA"),
                         add_cipher, &found);
    size_t count = json_array_size(found.names);
    if (count == 0) {
        return false;
    }
    if (count != CURRENT_CIPHER_COUNT || found.current != count ||
        json_object_get(tls, "profile") != NULL) {
        put_custom(tls, "ciphers", found.names);
    }
    if (found.current == 0 && text_at_is(tls, "termination", "Edge")) {
        put(tls, "http2", json_false());
    }
    return true;
}
