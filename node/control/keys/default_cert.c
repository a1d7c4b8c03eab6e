/*
 * See the header. It is written as the API writes: packed, sealed, durable before it is used.
 */
#include "node/control/keys/default_cert.h"

#include "gossip/core/gossip.h"
#include "gossip/core/row.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/config/settings.h"
#include "node/control/module/module.h"
#include "node/control/routing/routing.h"
#include "node/control/routing/routing_certs.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_cert.h"

#include <string.h>

enum { AGAIN_MS = 1000 };

static const char namespace_name[] = "default";
static const char certificate_name[] = "skein-default";
static const char generated_host[] = CERT_GENERATED_HOST;

struct default_cert {
    struct control *control;
    uint64_t tried_ms;
    bool writing;
    bool seen; /* its row exists, readable or not */
};

bool default_cert_is(const struct row *row)
{
    return row->id_len == strlen(CERT_STANDARD) &&
           memcmp(row->id, CERT_STANDARD, row->id_len) == 0 &&
           row->kind == kind_by_name("Certificate")->number;
}

bool default_cert_is_generated(const uint8_t *packed, size_t len)
{
    struct err_info err = {0};
    struct object_message *message = NULL;
    if (object_unpack(kind_by_name("Certificate"), packed, len, &message, &err) != RC_OK) {
        return false;
    }
    const Skein__CertificateSpec *spec = ((const Skein__Certificate *)(const void *)message)->spec;
    struct tls_cert *cert = NULL;
    bool is_generated = false;
    if (spec != NULL && spec->chain != NULL && spec->key != NULL) {
        const struct tls_cert_source source = {.chain = spec->chain, .key = spec->key};
        is_generated = tls_cert_load(&source, 1, &cert, &err) == RC_OK &&
                       tls_cert_covers(cert, generated_host);
        crypto_wipe(spec->key, strlen(spec->key));
    }
    tls_cert_unref(cert);
    message_free(&message->base);
    return is_generated;
}

void default_cert_applied(struct default_cert *cert, const struct row *row)
{
    if (default_cert_is(row)) {
        cert->seen = row_is_live(row);
    }
}

bool default_cert_is_wanted(const struct default_cert *cert, struct objects *objects)
{
    const Skein__SettingsSpec *spec = objects_settings(objects);
    bool named = spec != NULL && spec->tls != NULL && spec->tls->default_certificate != NULL;
    return !named && !cert->seen;
}

static void on_written(void *arg, int rc, uint64_t revision, const char *text)
{
    struct default_cert *cert = arg;
    (void)revision;
    cert->writing = false;
    if (rc == RC_OK) {
        log_info("default certificate generated", "certificate=%s", CERT_STANDARD);
    } else {
        log_warn("the default certificate cannot be written", "reason=\"%s\"",
                 text != NULL && *text != '\0' ? text : rc_text(rc));
    }
}

static int write_pair(struct default_cert *cert, char *chain, char *key, struct err_info *err)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    Skein__CertificateSpec spec = SKEIN__CERTIFICATE_SPEC__INIT;
    Skein__Certificate certificate = SKEIN__CERTIFICATE__INIT;
    metadata.namespace_ = unconst(namespace_name);
    metadata.name = unconst(certificate_name);
    spec.chain = chain;
    spec.key = key;
    certificate.metadata = &metadata;
    certificate.spec = &spec;
    const struct admin_change change = {.kind = kind_by_name("Certificate"),
                                        .id = CERT_STANDARD,
                                        .message = &certificate.base,
                                        .is_generated = true};
    int rc = cert->control->ops->commit(cert->control, &change, 1,
                                        (struct admin_wait){ADMIN_ACK_1, ADMIN_ACK_DEFAULT_MS},
                                        on_written, cert, err);
    cert->writing = rc == RC_OK;
    return rc;
}

static bool may_create(const struct control *control)
{
    bool has_tls =
        control->settings->listen_https.count > 0 || routing_has_https_listener(control->routing);
    return control->may_generate && has_tls && gossip_writable(control->core);
}

static void default_cert_turn(void *self, struct control *control)
{
    struct default_cert *cert = self;
    static const char *const names[] = {generated_host};
    if (cert->seen || cert->writing || !may_create(control) ||
        !default_cert_is_wanted(cert, control->objects)) {
        return;
    }
    uint64_t now_ms = time_mono_ms();
    if (cert->tried_ms != 0 && now_ms - cert->tried_ms < AGAIN_MS) {
        return;
    }
    cert->tried_ms = now_ms;
    static struct log_limit limit;
    uint32_t suppressed = 0;
    struct err_info err = {0};
    char *chain = NULL, *key = NULL;
    int rc = tls_cert_generate(names, ARRAY_LEN(names), &chain, &key, &err);
    rc = rc != RC_OK ? rc : write_pair(cert, chain, key, &err);
    if (rc != RC_OK && rc != RC_BUSY && log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("cannot generate a default certificate", "reason=\"%s\" left_out=%u", err.text,
                 suppressed);
    }
    secret_text_free(key);
    mem_free(chain);
}

static int default_cert_on_start(struct control *control, struct err_info *err UNUSED)
{
    control->default_cert = mem_new(sizeof(struct default_cert));
    control->default_cert->control = control;
    return RC_OK;
}

MODULE(default_cert) = {
    .start = default_cert_on_start,
    .stage = MODULE_BEFORE_LOAD,
    .turn = default_cert_turn,
    .free = mem_free,
};
