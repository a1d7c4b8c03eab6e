/* unit: fuzz_node fuzz_mutate */
/*
 * Requests to the admin API of a real node. Each gets a response, and none gets 500.
 *
 * Lines of "%%" separate the requests of an input. A request is "METHOD TARGET", header lines, an
 * empty line and a body. It comes from an administrator, or after "@" from an editor of the
 * namespace a. After "?" it has no credentials but its own, and after "!" it is sent as it is.
 * After "$" comes a line of claims, which become a JWT with the signature of a known issuer.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/base64.h"
#include "node/base/errors.h"
#include "node/base/mem.h"
#include "tests/fuzz/support/live_node.h"

#include <openssl/evp.h>
#include <string.h>

enum { REQUESTS_MAX = 8 };

/* clang-format off */
static const char issuer_key[] = "a key only for this fuzz target.";
static const char manifest[] =
    "- {kind: Settings, metadata: {name: default}, spec: {adminAuth: {issuers: [{name: i, "
        "issuer: 'https://i.test', audiences: [skein], userClaim: email, "
        "jwks: '{\"keys\": [{\"kty\": \"OKP\", \"crv\": \"Ed25519\", "
        "\"x\": \"P6WaO4XL5ynkcgP4K__e2Tizhukgyy73BV0tMWkBaKo\"}]}', rules: ["
        "{require: [{claim: groups, values: [team]}], role: Editor, namespaces: [a, b]}, "
        "{require: [{claim: email, values: [u@a.test]}], role: Viewer, namespaces: ['*']}, "
        "{require: [{claim: azp, values: [ci]}, {claim: a.b, values: [c]}], role: Admin, "
        "namespaces: [a]}]}]}}}\n"
    "- {kind: Backend, metadata: {namespace: a, name: b, labels: {app: shop}}, spec: {"
        "endpoints: [{address: '10.0.0.1:80'}, {address: '10.0.0.2:80'}], balance: Hash, "
        "hash: {on: Header, name: X-A}}}\n"
    "- {kind: Route, metadata: {namespace: a, name: r, labels: {app: shop}}, spec: {"
        "host: a.test, to: [{backend: b}], sticky: {enabled: true}, denyFrom: [192.0.2.0/24], "
        "tls: {termination: Edge, insecure: Allow}, cors: {allowOrigins: ['*']}}}\n"
    "- {kind: Route, metadata: {namespace: a, name: x}, spec: {host: a.test, pathType: Regex, "
        "path: '/(a+)/(.*)', redirect: {replacePath: '/$2'}, "
        "match: {headers: [{name: X-A, type: Present}]}}}\n"
    "- {kind: TcpRoute, metadata: {namespace: b, name: t}, spec: {port: 9100, "
        "to: [{backend: missing}]}}\n";
/* clang-format on */

static char *tenant_token;

/* Also deletes the tokens that an input has created, since a reset covers only manifests. */
static void renew_token(void)
{
    ASSERT(live_admin("GET /v1/tokens", "", 0) == 200);
    json_t *list = live_admin_response();
    const json_t *items = json_object_get(list, "items");
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *metadata = json_object_get(json_array_get(items, i), "metadata");
        char *line = mem_printf("DELETE /v1/tokens/%s",
                                json_string_value(json_object_get(metadata, "name")));
        ASSERT(live_admin(line, "", 0) == 200);
        mem_free(line);
    }
    json_decref(list);
    ASSERT(live_admin_json("POST /v1/tokens",
                           json_pack("{s{ss} s{ss ss}}", "metadata", "name", "tenant", "spec",
                                     "role", "Editor", "namespace", "a")) == 201);
    json_t *created = live_admin_response();
    mem_free(tenant_token);
    tenant_token = mem_strdup(json_string_value(json_object_get(created, "secret")));
    json_decref(created);
}

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    live_node_start(NULL, manifest);
    renew_token();
    return 0;
}

/* Removes the next line from the text and appends it to `out`. */
static void move_line(const char **text, const char *end, struct buf *out)
{
    const char *stop = memchr(*text, '\n', (size_t)(end - *text));
    (void)buf_put(out, *text, (size_t)((stop != NULL ? stop : end) - *text));
    *text = stop != NULL ? stop + 1 : end;
}

static void put_encoded(struct buf *out, const void *bytes, size_t len)
{
    char *text = base64url_encode(bytes, len);
    (void)buf_puts(out, text);
    mem_free(text);
}

static void put_jwt(const struct buf *claims, struct buf *out)
{
    static const char header[] = "{\"alg\":\"EdDSA\"}";
    uint8_t signature[64];
    size_t start = out->len, len = sizeof(signature);
    put_encoded(out, header, strlen(header));
    (void)buf_putc(out, '.');
    put_encoded(out, claims->len > 0 ? claims->data : "", claims->len);
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL,
                                                 (const uint8_t *)issuer_key, strlen(issuer_key));
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    ASSERT(EVP_DigestSignInit(ctx, NULL, NULL, NULL, key) == 1);
    ASSERT(EVP_DigestSign(ctx, signature, &len, (uint8_t *)out->data + start, out->len - start) >
           0);
    EVP_MD_CTX_free(ctx);
    EVP_PKEY_free(key);
    (void)buf_putc(out, '.');
    put_encoded(out, signature, len);
}

static void frame_request(const char *text, const char *end, char sender, struct buf *out)
{
    struct buf claims;
    buf_init(&claims, (size_t)(end - text) + 1);
    if (sender == '$') {
        move_line(&text, end, &claims);
    }
    move_line(&text, end, out);
    (void)buf_puts(out, " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
    if (sender == '@') {
        (void)buf_printf(out, "Authorization: Bearer %s\r\n", tenant_token);
    } else if (sender == '$') {
        (void)buf_puts(out, "Authorization: Bearer ");
        put_jwt(&claims, out);
        (void)buf_puts(out, "\r\n");
    }
    buf_deinit(&claims);
    const char *gap = text >= end     ? NULL
                      : *text == '\n' ? text - 1
                                      : memmem(text, (size_t)(end - text), "\n\n", 2);
    const char *body = gap != NULL ? gap + 2 : end;
    (void)buf_printf(out, "Content-Length: %td\r\n", end - body);
    while (text < end && *text != '\n') {
        move_line(&text, end, out);
        (void)buf_puts(out, "\r\n");
    }
    (void)buf_puts(out, "\r\n");
    (void)buf_put(out, body, (size_t)(end - body));
}

/* Returns true if the request may have changed something. */
static bool send_request(const char *text, const char *end)
{
    size_t len = (size_t)(end - text);
    char sender = *(len > 0 && strchr("@?!$", *text) != NULL ? text++ : "");
    struct buf request;
    buf_init(&request, 2 * len + 1024);
    if (sender == '!') {
        (void)buf_put(&request, text, len - 1);
    } else {
        frame_request(text, end, sender, &request);
    }
    bool is_open_ended = sender == '!' || memmem(text, (size_t)(end - text), "watch", 5) != NULL;
    int status =
        live_admin_raw(sender != '\0' ? PORT_ADMIN : PORT_ADMIN_SOCKET, &request, is_open_ended);
    ASSERT(status != 500 && (status != 0 || sender == '!'));
    buf_deinit(&request);
    return sender == '!' || (status < 300 && *text != 'G');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char separator[] = "\n%%\n";
    const char *at = (const char *)data, *end = at + size;
    bool changed = false;
    for (size_t i = 0; at < end && i < REQUESTS_MAX; i++) {
        const char *stop = memmem(at, (size_t)(end - at), separator, strlen(separator));
        changed |= send_request(at, stop != NULL ? stop : end);
        at = stop != NULL ? stop + strlen(separator) : end;
    }
    if (changed && memmem(data, size, "oken", 4) != NULL) {
        renew_token();
    }
    if (changed) {
        live_node_reset();
    }
    return 0;
}
