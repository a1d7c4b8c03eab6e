/*
 * Reads the Lease, then writes it with its resourceVersion.
 */
#include "admin/kube/controller.h"

#include "node/base/ascii.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/tls/crypto.h"
#include "proto/codec/json.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

enum { REQUEST_MS = 3000, POLL_MS = 1000 };

/* Only a Lease that this version or a later one has created has this annotation. */
#define SIGNS_ANNOTATION "skein.dev/signs-status"
#define KEY_ANNOTATION   "skein.dev/hash-key"

/* NAMESPACE/NAME (mem_free). */
static char *reference_of(const struct options *options)
{
    if (options->lease != NULL) {
        return mem_strdup(options->lease);
    }
    bool is_default = strcmp(options->model.router_name, "default") == 0;
    return mem_printf("%s/skein-kube%s%s", options->model.own_namespace, is_default ? "" : "-",
                      is_default ? "" : options->model.router_name);
}

/* The chart computes the same. */
const char *lease_controller_id(const struct options *options, char out[CONTROLLER_ID_SIZE])
{
    enum { HASH_BYTES = 4, PREFIX_LEN = CONTROLLER_ID_SIZE - 2 * HASH_BYTES - 2 };
    char *text = reference_of(options);
    text[strcspn(text, "/")] = '.';
    if (snprintf(out, CONTROLLER_ID_SIZE, "%s", text) >= CONTROLLER_ID_SIZE) {
        uint8_t hash[SHA256_BYTES];
        crypto_sha256(text, strlen(text), hash);
        out[PREFIX_LEN] = '-';
        (void)hex_encode(hash, HASH_BYTES, out + PREFIX_LEN + 1);
    }
    mem_free(text);
    return out;
}

bool lease_was_always_signing(const struct lease *lease)
{
    return json_object_get(value_at(lease->record, "metadata.annotations"), SIGNS_ANNOTATION);
}

void lease_init(struct lease *lease, const struct options *options, const struct remote *api)
{
    char *reference = reference_of(options);
    *lease = (struct lease){.api = api,
                            .duration_ms = options->lease_s * 1000,
                            .name = mem_strdup(strchr(reference, '/') + 1),
                            .collection =
                                mem_printf("/apis/coordination.k8s.io/v1/namespaces/%.*s/leases",
                                           (int)strcspn(reference, "/"), reference)};
    mem_free(reference);
    char host[65] = "";
    (void)gethostname(host, sizeof(host) - 1);
    lease->identity = options->identity != NULL
                          ? mem_strdup(options->identity)
                          : mem_printf("%s_%016" PRIx64, host, rng_secret_u64());
}

static bool is_holder(const struct lease *lease)
{
    return text_at_is(lease->record, "spec.holderIdentity", lease->identity);
}

static void read_record(struct lease *lease)
{
    lease->is_writing = false;
    transfer_start(&lease->transfer, lease->api, "GET", NULL, REQUEST_MS, "%s/%s",
                   lease->collection, lease->name);
}

static const char *stored_key(const json_t *record)
{
    return text_of(json_object_get(value_at(record, "metadata.annotations"), KEY_ANNOTATION));
}

/* A Lease that was deleted gets the same key again. */
static void add_hash_key(const struct lease *lease, json_t *record)
{
    if (!lease->keeps_hash_key || *stored_key(record) != '\0') {
        return;
    }
    json_t *key = lease->hash_key != NULL ? json_string(lease->hash_key)
                                          : json_sprintf("%016" PRIx64 "%016" PRIx64,
                                                         rng_secret_u64(), rng_secret_u64());
    json_object_set_new(value_child(value_child(record, "metadata"), "annotations"), KEY_ANNOTATION,
                        key);
}

static void write_record(struct lease *lease, const char *holder)
{
    bool exists = lease->record != NULL;
    json_t *record = exists ? json_deep_copy(lease->record)
                            : json_pack("{s{ss s{ss}}}", "metadata", "name", lease->name,
                                        "annotations", SIGNS_ANNOTATION, "true");
    add_hash_key(lease, record);
    json_t *spec = value_child(record, "spec");
    char text[TIME_TEXT_MAX];
    json_t *micro_time = json_sprintf("%.23s000Z", time_format_wall(time_wall_ms(), text));
    if (!is_holder(lease)) {
        json_int_t transitions = json_integer_value(value_at(spec, "leaseTransitions"));
        json_object_set_new(spec, "leaseTransitions", json_integer(transitions + exists));
        json_object_set(spec, "acquireTime", micro_time);
    }
    json_object_set_new(spec, "renewTime", micro_time);
    json_object_set_new(spec, "holderIdentity", json_string(holder));
    json_object_set_new(spec, "leaseDurationSeconds",
                        json_integer((json_int_t)(lease->duration_ms / 1000)));
    char *body = json_text(record, 0);
    lease->is_writing = true;
    lease->sent_ms = time_mono_ms();
    transfer_start(&lease->transfer, lease->api, exists ? "PUT" : "POST", body, REQUEST_MS,
                   "%s%s%s", lease->collection, exists ? "/" : "", exists ? lease->name : "");
    mem_free(body);
    json_decref(record);
}

/* Ends the transfer. True if the response gave the current state of the Lease. */
static bool take_response(struct lease *lease, uint64_t now)
{
    long status = lease->transfer.status;
    json_t *record = status / 100 == 2 ? transfer_json(&lease->transfer) : NULL;
    bool is_known = record != NULL || (status == 404 && !lease->is_writing);
    if (is_known) {
        if (!json_equal(value_at(record, "spec"), value_at(lease->record, "spec"))) {
            lease->changed_ms = now;
        }
        value_replace(&lease->record, record);
        if (lease->keeps_hash_key && lease->hash_key == NULL && *stored_key(record) != '\0') {
            lease->hash_key = mem_strdup(stored_key(record));
        }
        if (!is_holder(lease)) {
            lease->leads_until_ms = 0;
        }
    } else if (status != 409 && !lease->has_logged) {
        lease->has_logged = true;
        log_warn("cannot use the Lease", "path=%s/%s error=\"%s\"", lease->collection, lease->name,
                 transfer_problem(&lease->transfer));
    }
    transfer_end(&lease->transfer);
    return is_known;
}

void lease_step(struct lease *lease, bool is_eligible, uint64_t now)
{
    uint64_t wait_ms =
        lease->transfer.state == TRANSFER_DONE ? transfer_throttle_ms(&lease->transfer) : 0;
    if (wait_ms > 0) {
        lease->due_ms = now + wait_ms;
        lease->repeats_write = lease->is_writing;
    }
    if (lease->transfer.state == TRANSFER_DONE && take_response(lease, now)) {
        json_int_t seconds =
            json_integer_value(value_at(lease->record, "spec.leaseDurationSeconds"));
        if (lease->is_writing) {
            /* The last third lets requests in flight end before another replica takes over. */
            lease->leads_until_ms = lease->sent_ms + lease->duration_ms * 2 / 3;
            lease->due_ms = lease->sent_ms + lease->duration_ms / 5;
            lease->has_logged = false;
        } else if (is_holder(lease) || text_at_is(lease->record, "spec.holderIdentity", "") ||
                   now - lease->changed_ms > (uint64_t)seconds * 1000) {
            write_record(lease, lease->identity);
        }
    }
    if (lease->transfer.state == TRANSFER_IDLE && is_eligible && now >= lease->due_ms) {
        lease->due_ms = now + MIN(POLL_MS, lease->duration_ms / 5);
        if (lease->repeats_write) { /* its resourceVersion keeps a late write safe */
            lease->repeats_write = false;
            write_record(lease, lease->identity);
        } else {
            read_record(lease);
        }
    }
}

static bool await_response(struct lease *lease)
{
    while (lease->transfer.state == TRANSFER_RUNNING) {
        transfers_run(lease->api->multi, NULL, 0, POLL_MS);
    }
    return take_response(lease, time_mono_ms());
}

void lease_deinit(struct lease *lease)
{
    if (lease->transfer.state != TRANSFER_IDLE && lease->is_writing) {
        await_response(lease);
    }
    if (is_holder(lease)) {
        write_record(lease, "");
        await_response(lease);
    }
    transfer_end(&lease->transfer);
    json_decref(lease->record);
    mem_free(lease->collection);
    mem_free(lease->name);
    mem_free(lease->identity);
    mem_free(lease->hash_key);
}
