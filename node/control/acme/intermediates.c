/*
 * Parsed certificates are kept with their texts, and are parsed again when a text differs.
 */
#include "node/control/acme/intermediates.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <string.h>

enum { INTERMEDIATES_MAX = 4 };

struct listed_intermediate {
    char *source; /* NULL: the list is shorter */
    struct tls_intermediate parsed;
    struct err_info error; /* if `parsed` is empty */
};

struct known_key {
    char *root;
    char *request; /* NULL: the key does not exist yet */
    uint8_t digest[SHA256_BYTES];
};

struct intermediate_cache {
    struct listed_intermediate listed[INTERMEDIATES_MAX];
    struct known_key keys[CA_KEYS];
};

/* Returns whether the text has changed. */
static bool replace_text(char **stored, const char *text)
{
    if (*stored == NULL || text == NULL ? *stored == text : strcmp(*stored, text) == 0) {
        return false;
    }
    mem_free(*stored);
    *stored = text != NULL ? mem_strdup(text) : NULL;
    return true;
}

static const struct intermediate_cache *current_cache(const struct acme *acme)
{
    const Skein__ClusterCa *config = acme->cluster_ca;
    struct intermediate_cache *cache = acme->intermediates;
    if (cache == NULL) {
        cache = mem_new(sizeof(*cache));
        ((struct acme *)unconst(acme))->intermediates = cache;
    }
    for (size_t i = 0; i < INTERMEDIATES_MAX; i++) {
        struct listed_intermediate *entry = &cache->listed[i];
        if (replace_text(&entry->source,
                         i < config->n_intermediates ? config->intermediates[i] : NULL)) {
            tls_intermediate_deinit(&entry->parsed);
            if (entry->source != NULL &&
                tls_intermediate_read(entry->source, &entry->parsed, &entry->error) == RC_OK) {
                entry->error.text[0] = '\0';
            }
        }
    }
    for (enum ca_key key = 0; key < CA_KEYS; key++) {
        const json_t *record = cluster_ca_record(acme, key);
        struct known_key *known = &cache->keys[key];
        if (replace_text(&known->root, text_at_or(record, "chain", NULL))) {
            MEM_FREE(known->request);
            if (known->root != NULL) {
                known->request =
                    tls_intermediate_request(known->root, text_at(record, "key"), known->digest);
            }
        }
    }
    return cache;
}

void intermediates_free(struct intermediate_cache *cache)
{
    for (size_t i = 0; cache != NULL && i < INTERMEDIATES_MAX; i++) {
        mem_free(cache->listed[i].source);
        tls_intermediate_deinit(&cache->listed[i].parsed);
    }
    for (size_t i = 0; cache != NULL && i < CA_KEYS; i++) {
        mem_free(cache->keys[i].root);
        mem_free(cache->keys[i].request);
    }
    mem_free(cache);
}

static bool is_for_key(const struct tls_intermediate *intermediate, const struct known_key *key)
{
    return intermediate->chain != NULL && key->request != NULL &&
           memcmp(intermediate->key_digest, key->digest, sizeof(key->digest)) == 0;
}

static int64_t now_s(void)
{
    return (int64_t)(time_wall_ms() / 1000);
}

/* Prefers one that is valid now, and then the one that lasts longest. */
static const struct tls_intermediate *find_best(const struct intermediate_cache *cache,
                                                enum ca_key key, int64_t time_s)
{
    const struct tls_intermediate *best = NULL;
    for (size_t i = 0; i < INTERMEDIATES_MAX; i++) {
        const struct tls_intermediate *other = &cache->listed[i].parsed;
        if (!is_for_key(other, &cache->keys[key])) {
            continue;
        }
        bool is_valid = tls_period_has(other->valid, time_s);
        if (best == NULL || (is_valid != tls_period_has(best->valid, time_s)
                                 ? is_valid
                                 : other->valid.until_s > best->valid.until_s)) {
            best = other;
        }
    }
    return best;
}

struct ca_issuer intermediates_select(const struct acme *acme, enum ca_key key)
{
    struct ca_issuer issuer = {0};
    if (acme->cluster_ca->n_intermediates == 0 || cluster_ca_record(acme, key) == NULL) {
        return issuer;
    }
    const struct intermediate_cache *cache = current_cache(acme);
    int64_t time_s = now_s();
    issuer.intermediate = find_best(cache, key, time_s);
    if (issuer.intermediate == NULL) {
        /* The own root signs only while its clients move to the intermediate of the next key. */
        if (find_best(cache, CA_KEY_NEXT, time_s) == NULL) {
            issuer.denial = "no entry of Settings.clusterCa.intermediates is for the signing key; "
                            "an admin must add one for skeinctl ca --request";
        }
    } else if (!tls_period_has(issuer.intermediate->valid, time_s)) {
        issuer.denial = "the entry of Settings.clusterCa.intermediates for the signing key has "
                        "expired or is not valid yet";
    }
    return issuer;
}

const char *intermediates_request(const struct acme *acme)
{
    return current_cache(acme)->keys[CA_KEY_NEXT].request;
}

static void add_notices(const struct intermediate_cache *cache, size_t index, int64_t time_s,
                        struct tls_notices *notices)
{
    const struct listed_intermediate *entry = &cache->listed[index];
    const struct tls_intermediate *parsed = &entry->parsed;
    char *name = mem_printf("clusterCa.intermediates[%zu]", index);
    if (parsed->chain == NULL) {
        tls_notices_add(notices, mem_printf("%s: %s", name, entry->error.text));
    } else if (!is_for_key(parsed, &cache->keys[CA_KEY_SIGNING]) &&
               !is_for_key(parsed, &cache->keys[CA_KEY_NEXT])) {
        tls_notices_add(
            notices, mem_printf("%s matches neither the key of root nor that of nextRoot", name));
    } else if (parsed == find_best(cache, CA_KEY_SIGNING, time_s) ||
               parsed == find_best(cache, CA_KEY_NEXT, time_s)) {
        tls_notices_add_validity(notices, mem_strdup(name), parsed->valid,
                                 "clients refuse its certificates");
    }
    mem_free(name);
}

void intermediates_warn(const struct acme *acme, void (*warn)(void *arg, const char *text),
                        void *arg)
{
    size_t count = MIN(acme->cluster_ca->n_intermediates, (size_t)INTERMEDIATES_MAX);
    if (count == 0 || cluster_ca_record(acme, CA_KEY_SIGNING) == NULL) {
        return;
    }
    struct tls_notices notices = {0};
    int64_t time_s = now_s();
    const char *denial = intermediates_select(acme, CA_KEY_SIGNING).denial;
    if (denial != NULL) {
        tls_notices_add(&notices, mem_printf("the cluster CA signs nothing: %s", denial));
    }
    for (size_t i = 0; i < count; i++) {
        add_notices(current_cache(acme), i, time_s, &notices);
    }
    for (size_t i = 0; i < notices.count; i++) {
        if (tls_period_has(notices.items[i].period, time_s)) {
            warn(arg, notices.items[i].text);
        }
    }
    tls_notices_clear(&notices);
}
