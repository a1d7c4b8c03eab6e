/*
 * A sealed value is: key ID (4) | salt (16) | ciphertext | tag (16). Any client can cause a seal,
 * so each value has an AES-GCM key of its own, derived from the salt and the scope.
 *
 * The cookies are skein-oidc-ID-0 to -5 for the session and skein-oidc-ID-b for the browser. The
 * first chunk starts with the number of chunks, so that a leftover chunk does no harm. The suffix
 * -e marks a session as ended, and -n counts sign-ins to detect a loop.
 */
#include "node/proxy/auth/auth_int.h"

#include "node/base/base64.h"
#include "node/base/byte_order.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/http/cookie.h"
#include "node/http/uri.h"
#include "node/proxy/auth/session_cookies.h"
#include "proto/validate/route_oidc.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { SALT_BYTES = 16, HEADER_BYTES = 4 + SALT_BYTES, NAME_BYTES = 48 };
enum { BROWSER_SUFFIX = 'b', ENDED_SUFFIX = 'e', COUNT_SUFFIX = 'n' };
enum { COUNT_AGE_S = 10, OTHERS_MAX = 32 };

static struct aead *derive(const struct oidc_scope *scope, enum oidc_purpose purpose,
                           const struct oidc_key *key, const uint8_t *header)
{
    char info[HEADER_BYTES + URI_HOST_MAX + 64];
    uint8_t secret[SHA256_BYTES];
    memcpy(info, header, HEADER_BYTES);
    int len = snprintf(info + HEADER_BYTES, sizeof(info) - HEADER_BYTES, "%d %d %s %.*s",
                       (int)purpose, scope->secure, scope->id, (int)scope->host_len, scope->host);
    ASSERT((size_t)len < sizeof(info) - HEADER_BYTES);
    crypto_hmac(key->secret, sizeof(key->secret), info, HEADER_BYTES + (size_t)len, secret);
    struct aead *aead = aead_new(scope->crypto, secret);
    crypto_wipe(secret, sizeof(secret));
    return aead;
}

char *oidc_seal(const struct oidc_scope *scope, enum oidc_purpose purpose,
                const struct oidc_record *record)
{
    size_t len = HEADER_BYTES + record->len + AEAD_TAG_BYTES;
    uint8_t *bytes = mem_new(len);
    put_be32(bytes, scope->keys->items[0].id);
    rng_secret(bytes + 4, SALT_BYTES);
    struct aead *aead = derive(scope, purpose, &scope->keys->items[0], bytes);
    aead_seal(aead, &(struct aead_frame){.aad = ""}, (const uint8_t *)record->bytes, record->len,
              bytes + HEADER_BYTES);
    aead_free(aead);
    char *text = base64url_encode(bytes, len);
    mem_free(bytes);
    return text;
}

struct oidc_record *oidc_unseal(const struct oidc_scope *scope, enum oidc_purpose purpose,
                                const char *text, size_t len)
{
    uint8_t *bytes = mem_new(len + 1);
    size_t size = 0;
    const struct oidc_key *key = NULL;
    if (base64url_decode(text, len, bytes, len, &size) && size > HEADER_BYTES + AEAD_TAG_BYTES) {
        for (size_t i = 0; key == NULL && i < scope->keys->count; i++) {
            key = scope->keys->items[i].id == get_be32(bytes) ? &scope->keys->items[i] : NULL;
        }
    }
    struct oidc_record *record = NULL;
    if (key != NULL) {
        struct aead *aead = derive(scope, purpose, key, bytes);
        uint8_t *body = bytes + HEADER_BYTES;
        size -= HEADER_BYTES;
        if (aead_open(aead, &(struct aead_frame){.aad = ""}, body, size, body) == RC_OK) {
            record = oidc_record_parse(body, size - AEAD_TAG_BYTES);
        }
        aead_free(aead);
    }
    if (record != NULL && record->numbers[0] > key->until_ms) {
        oidc_record_free(record);
        record = NULL;
    }
    mem_wipe(bytes, len);
    mem_free(bytes);
    return record;
}

/* ---- cookies ---- */

/* Writes the names' common part and returns its length. */
static size_t format_name(const struct oidc_scope *scope, char out[NAME_BYTES])
{
    return (size_t)snprintf(out, NAME_BYTES, "%s" ROUTE_SESSION_COOKIE "%.*s-",
                            scope->secure ? "__Host-" : "", SESSION_COOKIE_ID_LEN, scope->id);
}

static struct oidc_record *open_chunks(const struct oidc_scope *scope,
                                       const struct template_value *chunks)
{
    size_t count = chunks[0].len != 0 ? (size_t)(chunks[0].at[0] - '0') : 0;
    if (count == 0 || count > OIDC_CHUNKS_MAX) {
        return NULL;
    }
    struct buf text;
    buf_init(&text, 1 + OIDC_SEALED_CHARS_MAX);
    for (size_t i = 0; i < count && chunks[i].len != 0; i++) {
        (void)buf_put(&text, chunks[i].at, chunks[i].len);
    }
    struct oidc_record *session =
        text.full ? NULL : oidc_unseal(scope, OIDC_FOR_SESSION, text.data + 1, text.len - 1);
    buf_deinit(&text);
    return session;
}

static void read_browser(struct template_value value, char *out)
{
    uint8_t bytes[OIDC_BROWSER_CHARS];
    size_t len = 0;
    if (out[0] == '\0' && value.len == OIDC_BROWSER_CHARS &&
        base64url_decode(value.at, value.len, bytes, sizeof(bytes), &len)) {
        memcpy(out, value.at, value.len);
    }
}

static uint64_t read_number(struct template_value value)
{
    uint64_t number = 0;
    for (size_t i = 0; i < value.len && isdigit((unsigned char)value.at[i]); i++) {
        number = (number * 10) + (uint64_t)(value.at[i] - '0');
    }
    return number;
}

/* `own` is the result of format_name. The name must be safe to repeat in Set-Cookie. */
static bool is_other_chunk(struct template_value name, const char *own, size_t len)
{
    size_t id_at = len - SESSION_COOKIE_ID_LEN - 1;
    bool is_other = name.len == len + 1 && memcmp(name.at, own, id_at) == 0 &&
                    memcmp(name.at, own, len) != 0 && isdigit((unsigned char)name.at[len]);
    for (size_t i = id_at; is_other && i < len; i++) {
        is_other = isxdigit((unsigned char)name.at[i]) || name.at[i] == '-';
    }
    return is_other;
}

struct oidc_cookies oidc_cookies_read(const struct oidc_scope *scope,
                                      const struct http_message *request)
{
    struct oidc_cookies found = {0};
    uint64_t ended_ms = 0;
    struct template_value chunks[OIDC_CHUNKS_MAX] = {0};
    char name[NAME_BYTES];
    size_t len = format_name(scope, name);
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        const struct h1_field *field = &request->head->fields[i];
        const struct template_value line = {request->bytes + field->value.off, field->value.len};
        struct cookie cookie;
        for (size_t cursor = 0; field->id == H1_COOKIE && cookie_next(line, &cursor, &cookie);) {
            if (cookie.name.len != len + 1 || memcmp(cookie.name.at, name, len) != 0) {
                found.has_others |= is_other_chunk(cookie.name, name, len);
                continue;
            }
            unsigned index = (unsigned)(cookie.name.at[len] - '0');
            if (cookie.name.at[len] == BROWSER_SUFFIX) {
                read_browser(cookie.value, found.browser);
            } else if (cookie.name.at[len] == ENDED_SUFFIX) {
                ended_ms = read_number(cookie.value);
            } else if (cookie.name.at[len] == COUNT_SUFFIX) {
                found.sign_ins = (uint8_t)read_number(cookie.value);
            } else if (index < OIDC_CHUNKS_MAX && (found.chunks >> index & 1) == 0) {
                found.chunks |= 1U << index;
                found.session_bytes += cookie.pair.len;
                chunks[index] = cookie.value;
            }
        }
    }
    found.session = open_chunks(scope, chunks);
    if (found.session != NULL && found.session->numbers[0] == ended_ms) {
        oidc_record_free(found.session);
        found.session = NULL;
    }
    return found;
}

static size_t open_cookie(const struct oidc_scope *scope, char suffix, struct buf *fields)
{
    char name[NAME_BYTES];
    (void)format_name(scope, name);
    size_t mark = http_fields_open(fields, "Set-Cookie");
    (void)buf_printf(fields, "%s%c=", name, suffix);
    return mark;
}

static void close_cookie(const struct oidc_scope *scope, size_t mark, uint64_t age_s,
                         struct buf *fields)
{
    (void)buf_printf(fields, "; Path=/; Max-Age=%" PRIu64 "; HttpOnly; SameSite=Lax%s", age_s,
                     scope->secure ? "; Secure" : "");
    http_fields_close(fields, mark);
}

void oidc_cookies_put_session(const struct oidc_scope *scope, const char *sealed, uint64_t age_s,
                              unsigned chunks, struct buf *fields)
{
    size_t len = strlen(sealed);
    size_t count = (len + OIDC_CHUNK_CHARS - 1) / OIDC_CHUNK_CHARS;
    ASSERT(count <= OIDC_CHUNKS_MAX);
    for (size_t i = 0; i < OIDC_CHUNKS_MAX; i++) {
        if (i >= count && (chunks >> i & 1) == 0) {
            continue;
        }
        size_t mark = open_cookie(scope, (char)('0' + i), fields);
        if (i == 0 && count != 0) {
            (void)buf_putc(fields, (char)('0' + count));
        }
        if (i < count) {
            (void)buf_printf(fields, "%.*s", OIDC_CHUNK_CHARS, sealed + (i * OIDC_CHUNK_CHARS));
        }
        close_cookie(scope, mark, i < count ? age_s : 0, fields);
    }
}

void oidc_cookies_put_browser(const struct oidc_scope *scope, const char *browser, uint64_t age_s,
                              struct buf *fields)
{
    size_t mark = open_cookie(scope, BROWSER_SUFFIX, fields);
    (void)buf_puts(fields, browser);
    close_cookie(scope, mark, age_s, fields);
}

void oidc_cookies_put_ended(const struct oidc_scope *scope, uint64_t start_ms, uint64_t age_s,
                            struct buf *fields)
{
    size_t mark = open_cookie(scope, ENDED_SUFFIX, fields);
    (void)buf_printf(fields, "%" PRIu64, start_ms);
    close_cookie(scope, mark, age_s, fields);
}

void oidc_cookies_put_sign_ins(const struct oidc_scope *scope, unsigned count, struct buf *fields)
{
    size_t mark = open_cookie(scope, COUNT_SUFFIX, fields);
    (void)buf_printf(fields, "%u", count);
    close_cookie(scope, mark, count != 0 ? COUNT_AGE_S : 0, fields);
}

void oidc_cookies_put_others(const struct oidc_scope *scope, const struct http_message *request,
                             struct buf *fields)
{
    char name[NAME_BYTES];
    size_t len = format_name(scope, name);
    size_t count = 0;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        const struct h1_field *field = &request->head->fields[i];
        const struct template_value line = {request->bytes + field->value.off, field->value.len};
        struct cookie cookie;
        for (size_t cursor = 0; field->id == H1_COOKIE && cookie_next(line, &cursor, &cookie);) {
            if (is_other_chunk(cookie.name, name, len) && count++ < OTHERS_MAX) {
                size_t mark = http_fields_open(fields, "Set-Cookie");
                (void)buf_printf(fields, "%.*s=", (int)cookie.name.len, cookie.name.at);
                close_cookie(scope, mark, 0, fields);
            }
        }
    }
}
