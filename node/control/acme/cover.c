/*
 * Finds the managed certificate that makes an order for a host unnecessary.
 */
#include "node/base/host_address.h"
#include "node/base/timesrc.h"
#include "node/control/acme/schedule.h"
#include "node/control/compile/admission.h"

enum { COVER_FAILURES_MAX = 3 };

/* A certificate that is still being ordered covers too. If its orders keep failing, the hosts order
 * their own rather than stay without one. */
static bool try_cover(const struct acme *acme, struct acme_target *target, const char *name)
{
    struct acme_target other;
    if (!acme_host_target(acme, name, target->namespace_, &other) || other.cover[0] != '\0' ||
        !acme_same_issuers(other.issuer, target->issuer)) {
        return false;
    }
    bool serves = other.renew_ms != 0 && time_wall_ms() < other.not_after_ms;
    if (!serves && integer_at(other.record, "retry.failures") >= COVER_FAILURES_MAX) {
        return false;
    }
    (void)snprintf(target->cover, sizeof(target->cover), "%s", name);
    target->renew_ms = UINT64_MAX;
    return true;
}

static bool try_requests(const struct acme *acme, struct acme_target *target, const char *host)
{
    const char *id = NULL;
    json_t *value = NULL;
    json_object_foreach(json_object_get(acme->requested, host), id, value)
    {
        const struct object *object =
            admission_same_namespace(id, target->route_id)
                ? objects_find(acme->control->objects, kind_by_name("Certificate"), id)
                : NULL;
        if (object == NULL || !certificate_is_selected_by_name(object->message->metadata)) {
            continue;
        }
        char name[sizeof(target->cover)];
        (void)snprintf(name, sizeof(name), "%c%s", ACME_REQUEST_MARK,
                       object->message->metadata->name);
        if (try_cover(acme, target, name)) {
            return true;
        }
    }
    return false;
}

void acme_find_cover(const struct acme *acme, struct acme_target *target)
{
    if (try_requests(acme, target, target->host)) {
        return;
    }
    char wildcard[sizeof(target->cover)];
    (void)snprintf(wildcard, sizeof(wildcard), "*%s", target->host + strcspn(target->host, "."));
    if (acme_wildcard_covers(wildcard, target->host) && !host_address_parse(target->host, NULL) &&
        !try_requests(acme, target, wildcard)) {
        (void)try_cover(acme, target, wildcard);
    }
}
