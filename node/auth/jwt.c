/*
 * Checks the form, the signature and the claims of a token, in this order. The key determines which
 * algorithms are acceptable. Keys and key URLs in a token's header are ignored.
 */
#include "node/auth/jwt.h"

#include "node/auth/jws.h"
#include "node/base/ascii.h"
#include "node/base/base64.h"
#include "node/base/mem.h"

#include <string.h>
#include <strings.h>

enum { KEYS_TRIED_MAX = 4, CLAIM_LOOKUPS_MAX = 32 };

static const char malformed[] = "the token is malformed or unsupported";

struct jwt_parts {
    char *header_text;
    struct json_node *header;
    const struct jws_algorithm *algorithm;
    const struct json_node *key_id;
    char *payload;
    size_t payload_len;
    size_t signed_len;
    uint8_t signature[JWS_SIGNATURE_MAX];
    size_t signature_len;
};

struct claim_search {
    unsigned lookups;
    bool duplicate;
};

static const struct json_node *member(const struct json_node *object, const char *name,
                                      bool *duplicate)
{
    return json_node_member(object, name, strlen(name), duplicate);
}

/* ---- form and signature ---- */

/* RFC 7515 forbids padding, but AWS load balancers pad every part and sign the padded text. */
static size_t part_len(const char *start, const char *end)
{
    return base64_unpadded_len(start, (size_t)(end - start));
}

static char *decode_part(const char *start, const char *end, size_t *ret_len)
{
    size_t len = part_len(start, end);
    char *text = mem_new(len + 1);
    if (len == 0 || !base64url_decode(start, len, (uint8_t *)text, len, ret_len)) {
        MEM_FREE(text);
    }
    return text;
}

/* The compact serialization (RFC 7515 section 7.1). The caller frees the parts in any case. */
static bool read_parts(const char *token, size_t len, struct jwt_parts *parts)
{
    const char *first = len != 0 && len <= JWT_BYTES_MAX ? memchr(token, '.', len) : NULL;
    const char *last = first != NULL ? memrchr(token, '.', len) : NULL;
    if (first == last) {
        return false;
    }
    size_t header_len = 0;
    parts->signed_len = (size_t)(last - token);
    parts->header_text = decode_part(token, first, &header_len);
    parts->payload = decode_part(first + 1, last, &parts->payload_len);
    if (parts->header_text == NULL || parts->payload == NULL ||
        !base64url_decode(last + 1, part_len(last + 1, token + len), parts->signature,
                          sizeof(parts->signature), &parts->signature_len)) {
        return false;
    }
    bool duplicate = false;
    parts->header = json_index_new(parts->header_text, header_len);
    parts->algorithm = jws_algorithm_find(member(parts->header, "alg", &duplicate));
    parts->key_id = member(parts->header, "kid", &duplicate);
    /* No extension is implemented, so every crit header names an unknown one. */
    return member(parts->header, "crit", &duplicate) == NULL && !duplicate &&
           parts->algorithm != NULL && parts->signature_len != 0;
}

static const char *check_signature(const char *token, const struct jwt_parts *parts,
                                   const struct jwt_keys *keys)
{
    size_t tried = 0;
    for (size_t i = 0; i < jwt_keys_count(keys) && (keys->from_pem || tried < KEYS_TRIED_MAX);
         i++) {
        const struct jws_key *key = &keys->items[i];
        if (!jws_key_allows(key, parts->algorithm) ||
            (key->id.len != 0 && parts->key_id != NULL &&
             !json_node_equals(parts->key_id, key->id.data, key->id.len))) {
            continue;
        }
        if (jws_verify(key, parts->algorithm, token, parts->signed_len, parts->signature,
                       parts->signature_len)) {
            return NULL;
        }
        tried++;
    }
    return tried != 0 ? "the signature is invalid" : "no key matches the kid and alg of the token";
}

/* ---- claims ---- */

/* Tries the whole name, and then each dot from the left as the end of an object's name.
 * CLAIM_LOOKUPS_MAX bounds the recursion. */
static const struct json_node *find_claim(const struct json_node *object, const char *name,
                                          struct claim_search *search)
{
    if (!json_node_is(object, '{')) {
        return NULL;
    }
    const struct json_node *value = member(object, name, &search->duplicate);
    for (const char *dot = strchr(name, '.');
         value == NULL && dot != NULL && ++search->lookups < CLAIM_LOOKUPS_MAX;
         dot = strchr(dot + 1, '.')) {
        const struct json_node *child =
            json_node_member(object, name, (size_t)(dot - name), &search->duplicate);
        value = find_claim(child, dot + 1, search);
    }
    return value;
}

static bool has_audience(const struct json_node *claim, char *const *audiences)
{
    bool found = audiences[0] == NULL;
    for (; *audiences != NULL && !found; audiences++) {
        found = json_node_is_text(claim, *audiences) || json_node_lists(claim, *audiences);
    }
    return found;
}

static const char *check_times(const struct json_node *expires, const struct json_node *begins,
                               uint32_t skew_ms, uint64_t wall_ms)
{
    double seconds = 0;
    if (!json_node_number(expires, &seconds)) {
        return "the token has no numeric exp claim";
    }
    if (seconds * 1000 + skew_ms <= (double)wall_ms) {
        return "the token has expired";
    }
    if (begins == NULL) {
        return NULL;
    }
    if (!json_node_number(begins, &seconds)) {
        return "the nbf claim is not numeric";
    }
    return seconds * 1000 - skew_ms > (double)wall_ms ? "the token is not valid yet" : NULL;
}

/* The endpoint may read another copy of a repeated claim than the node, so none may be in use. */
static const char *check_claims(const struct json_node *claims, const struct jwt_rules *rules,
                                uint64_t wall_ms)
{
    if (claims == NULL) {
        return "the claims are not a JSON object";
    }
    bool duplicate = false;
    const struct json_node *expires = member(claims, "exp", &duplicate);
    const struct json_node *begins = member(claims, "nbf", &duplicate);
    const struct json_node *issuer = member(claims, "iss", &duplicate);
    const struct json_node *audience = member(claims, "aud", &duplicate);
    (void)member(claims, "sub", &duplicate);
    for (char *const *name = rules->claims; *name != NULL && !duplicate; name++) {
        struct claim_search search = {0};
        (void)find_claim(claims, *name, &search);
        duplicate = search.duplicate;
    }
    const char *error =
        duplicate ? "a claim occurs twice" : check_times(expires, begins, rules->skew_ms, wall_ms);
    if (error != NULL) {
        return error;
    }
    if (rules->issuer != NULL && !json_node_is_text(issuer, rules->issuer)) {
        return "the issuer is not accepted";
    }
    return has_audience(audience, rules->audiences) ? NULL : "the audience is not accepted";
}

struct jwt_result jwt_validate(const char *token, size_t len, const struct jwt_keys *keys,
                               const struct jwt_rules *rules, uint64_t wall_ms)
{
    struct jwt_result result = {.error = malformed};
    struct jwt_parts parts = {0};
    if (read_parts(token, len, &parts)) {
        result.error = check_signature(token, &parts, keys);
        result.needs_keys = result.error != NULL;
    }
    result.payload = parts.payload;
    if (result.error == NULL) {
        result.claims = json_index_new(parts.payload, parts.payload_len);
        result.error = check_claims(result.claims, rules, wall_ms);
    }
    if (result.error != NULL) {
        jwt_result_deinit(&result);
    }
    mem_free(parts.header);
    mem_free(parts.header_text);
    return result;
}

struct jwt_result jwt_claims_parse(const char *text)
{
    struct jwt_result result = {.payload = mem_strdup(text)};
    result.claims = json_index_new(result.payload, strlen(text));
    return result;
}

void jwt_result_deinit(struct jwt_result *result)
{
    MEM_FREE(result->claims);
    MEM_FREE(result->payload);
}

const char *jwt_peek_issuer(const char *token, size_t len, struct buf *out)
{
    struct jwt_parts parts = {0};
    const char *error = malformed;
    if (read_parts(token, len, &parts)) {
        bool duplicate = false;
        struct json_node *claims = json_index_new(parts.payload, parts.payload_len);
        const struct json_node *issuer = member(claims, "iss", &duplicate);
        error = json_node_is(issuer, '"') && json_node_put(issuer, out)
                    ? NULL
                    : "the token does not name one issuer";
        mem_free(claims);
    }
    mem_free(parts.payload);
    mem_free(parts.header);
    mem_free(parts.header_text);
    return error;
}

const struct json_node *jwt_find_claim(const struct jwt_result *result, const char *name)
{
    struct claim_search search = {0};
    const struct json_node *value = find_claim(result->claims, name, &search);
    return search.duplicate ? NULL : value;
}

/* Other strings are not split: the group "Not Admins" does not make its members "Admins". */
static bool is_scope_claim(const char *name)
{
    const char *last = name + strlen(name);
    while (last > name && strchr("./:", last[-1]) == NULL) {
        last--;
    }
    return strcasecmp(last, "scope") == 0 || strcasecmp(last, "scopes") == 0 ||
           strcasecmp(last, "scp") == 0;
}

static bool has_word(const struct json_node *node, const char *word)
{
    struct buf text;
    buf_init(&text, JWT_BYTES_MAX);
    bool readable = json_node_put(node, &text);
    bool found = false;
    for (size_t at = 0, len = 0; readable && !found && at < text.len; at += len + 1) {
        const char *space = memchr(text.data + at, ' ', text.len - at);
        len = space != NULL ? (size_t)(space - text.data) - at : text.len - at;
        found = ascii_equals(text.data + at, len, word);
    }
    buf_deinit(&text);
    return found;
}

static bool is_value(const struct json_node *node, const char *value)
{
    if (node == NULL || strchr("\"{[n", node->at[0]) != NULL) {
        return json_node_is_text(node, value);
    }
    return ascii_equals(node->at, node->len, value);
}

bool jwt_claim_contains(const struct jwt_result *result, const char *name, const char *value)
{
    const struct json_node *claim = jwt_find_claim(result, name);
    bool found = is_value(claim, value) ||
                 (json_node_is(claim, '"') && is_scope_claim(name) && has_word(claim, value));
    for (const struct json_node *at = NULL; !found && (at = json_node_next(claim, at)) != NULL;) {
        found = is_value(at, value);
    }
    return found;
}

bool jwt_put_claim(const struct jwt_result *result, const char *name, struct buf *out)
{
    const struct json_node *value = jwt_find_claim(result, name);
    if (!json_node_is(value, '[')) {
        return !json_node_is(value, 'n') && json_node_put(value, out);
    }
    bool valid = true;
    for (const struct json_node *at = NULL; valid && (at = json_node_next(value, at)) != NULL;) {
        valid = (at == value + 1 || buf_putc(out, ',') == RC_OK) && json_node_put(at, out);
    }
    return valid;
}
