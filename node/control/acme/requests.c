/*
 * Certificates with spec.request: their index, which names they may have, and their issued keys.
 *
 * The user's object is never rewritten. What a CA issues for it is a record, which every node hands
 * to its routing index.
 */
#include "node/base/mem.h"
#include "node/control/acme/schedule.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/host_policy.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_shards.h"

/* ---- the index ---- */

const struct object *acme_request_find(const struct acme *acme, const char *namespace_,
                                       const char *name)
{
    char id[ACME_ID_SIZE];
    (void)snprintf(id, sizeof(id), "%s/%s", namespace_, name + 1);
    const struct object *object =
        objects_find(acme->control->objects, kind_by_name("Certificate"), id);
    return certificate_request_of(object) != NULL ? object : NULL;
}

static void index_hosts(struct acme *acme, const struct object *object, bool adds)
{
    const Skein__CertificateRequest *request = certificate_request_of(object);
    for (size_t i = 0; request != NULL && i < request->n_hosts; i++) {
        json_t *ids = value_child(acme->requested, request->hosts[i]);
        if (adds) {
            (void)json_object_set_new(ids, object->id, json_true());
        } else {
            (void)json_object_del(ids, object->id);
        }
        if (json_object_size(ids) == 0) {
            (void)json_object_del(acme->requested, request->hosts[i]);
        }
    }
}

void acme_request_changed(struct acme *acme, const struct objects_change *change)
{
    bool is_request = certificate_request_of(change->now) != NULL;
    if (!is_request && certificate_request_of(change->before) == NULL) {
        return;
    }
    index_hosts(acme, change->before, false);
    index_hosts(acme, change->now, true);
    const Skein__Metadata *metadata =
        (change->now != NULL ? change->now : change->before)->message->metadata;
    char *id = mem_printf("%s/%c%s", metadata->namespace_, ACME_REQUEST_MARK, metadata->name);
    acme_request_track(acme, id, is_request);
    acme_host_touch(acme, strchr(id, '/') + 1, metadata->namespace_);
    mem_free(id);
}

void acme_issued_changed(struct acme *acme, const char *record_id)
{
    const char *key = record_key(record_id, ACME_ISSUED_PREFIX);
    const char *slash = strchr(key, '/');
    if (slash == NULL || slash[1] != ACME_REQUEST_MARK) {
        return;
    }
    const json_t *record = json_object_get(acme->records.by_id, record_id);
    const struct tls_cert_source pair = {.chain = text_at(record, "chain"),
                                         .key = text_at(record, "key")};
    char *id = mem_printf("%.*s/%s", (int)(slash - key), key, slash + 2);
    certs_set_issued(acme->control->routing, id, record != NULL ? &pair : NULL);
    mem_free(id);
}

/* ---- keys and names ---- */

json_t *acme_request_leaf(const Skein__CertificateRequest *request)
{
    static const char *const curves[] = {
        [SKEIN__CERTIFICATE_REQUEST__KEY_TYPE__EcdsaP256] = "P-256",
        [SKEIN__CERTIFICATE_REQUEST__KEY_TYPE__EcdsaP384] = "P-384",
    };
    static const uint64_t sizes[] = {
        [SKEIN__CERTIFICATE_REQUEST__KEY_TYPE__Rsa2048] = 2048,
        [SKEIN__CERTIFICATE_REQUEST__KEY_TYPE__Rsa3072] = 3072,
        [SKEIN__CERTIFICATE_REQUEST__KEY_TYPE__Rsa4096] = 4096,
    };
    json_t *hosts = json_object();
    for (size_t i = 0; i < request->n_hosts; i++) {
        (void)json_object_set_new(hosts, request->hosts[i], json_true());
    }
    json_t *leaf = json_pack("{s:o}", "hosts", hosts);
    size_t type = request->key_type;
    if (type < ARRAY_LEN(curves)) {
        field_set_text(leaf, "curve", curves[type]);
    } else if (type < ARRAY_LEN(sizes)) {
        field_set_number(leaf, "rsaBits", sizes[type]);
    }
    return leaf;
}

struct tls_leaf_spec record_leaf_spec(const json_t *record, const char *hosts[REQUEST_HOSTS_MAX])
{
    const json_t *leaf = json_object_get(record, "leaf");
    if (leaf == NULL) {
        hosts[0] = text_at(record, "host");
        return (struct tls_leaf_spec){.hosts = hosts, .host_count = 1, .curve = "P-256"};
    }
    struct tls_leaf_spec spec = {.hosts = hosts,
                                 .curve = text_at_or(leaf, "curve", NULL),
                                 .rsa_bits = field_number(leaf, "rsaBits")};
    const char *host = NULL;
    json_t *value = NULL;
    json_object_foreach(json_object_get(leaf, "hosts"), host, value)
    {
        if (spec.host_count < REQUEST_HOSTS_MAX) {
            hosts[spec.host_count++] = host;
        }
    }
    return spec;
}

/* ---- which names a request may have ---- */

static bool was_issued_for(const struct acme *acme, const struct object *object, const char *host)
{
    const struct cert *cert = NULL;
    HASH_FIND_STR(acme->control->routing->certs.by_id, object->id, cert);
    return cert != NULL && cert->issued != NULL && tls_cert_covers(cert->issued, host);
}

/* A request that has its certificate comes first, so that an edit of an old one takes no name. */
static bool precedes(const struct acme *acme, const struct object *rival,
                     const struct object *object, const char *host)
{
    bool is_issued = was_issued_for(acme, rival, host);
    if (is_issued != was_issued_for(acme, object, host)) {
        return is_issued;
    }
    if (rival->created_hlc != object->created_hlc) {
        return rival->created_hlc < object->created_hlc;
    }
    return strcmp(rival->id, object->id) < 0;
}

static const char *rival_denial(const struct acme *acme, const struct object *object,
                                const char *host)
{
    const char *id = NULL;
    json_t *value = NULL;
    json_object_foreach(json_object_get(acme->requested, host), id, value)
    {
        const struct object *rival = admission_same_namespace(id, object->id)
                                         ? NULL
                                         : objects_find(acme->control->objects, object->kind, id);
        if (rival != NULL && precedes(acme, rival, object, host)) {
            return "another namespace has requested a certificate for this host first";
        }
    }
    return NULL;
}

/* The routes that would get the host's requests decide, except those for `*`. */
const char *acme_request_denial(const struct acme *acme, const struct object *object,
                                const char *host)
{
    const struct host_denial *denial =
        host_policy_denial(settings_spec_of(acme->control->routing), host);
    if (denial != NULL) {
        return denial->message;
    }
    char name[WIDER_HOST_SIZE];
    (void)snprintf(name, sizeof(name), "%s", host);
    do {
        const struct route *oldest = acme_oldest_route(acme, name);
        if (oldest != NULL) {
            return admission_same_namespace(oldest->id, object->id)
                       ? NULL
                       : "a route of another namespace has the oldest claim on this host";
        }
    } while (host_widen(name) && strcmp(name, "*") != 0);
    return rival_denial(acme, object, host);
}
