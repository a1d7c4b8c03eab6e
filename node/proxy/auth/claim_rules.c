/*
 * Tests verified claims, and passes them to the endpoint as headers.
 */
#include "node/proxy/auth/claim_rules.h"

#include "node/proxy/auth/auth.h"

#include <stdio.h>

static bool meets(const struct jwt_result *token, const Skein__ClaimRequirement *requirement)
{
    bool found = false;
    for (size_t i = 0; i < requirement->n_values && !found; i++) {
        found = jwt_claim_contains(token, requirement->claim, requirement->values[i]);
    }
    return found;
}

/* Only the log and explain name the claim. The client learns nothing about the route's rules. */
enum reason claim_rules_authorize(const struct filter *filter, const struct jwt_result *token)
{
    struct route_claims rules = route_claims(filter->exchange->policy->spec->auth);
    for (size_t i = 0; i < rules.require_count; i++) {
        if (!meets(token, rules.require[i])) {
            char cause[ACCESS_CAUSE_MAX];
            (void)snprintf(cause, sizeof(cause), "the claim %.200s has none of the required values",
                           rules.require[i]->claim);
            return auth_reject(filter, REASON_INSUFFICIENT_SCOPE, cause);
        }
    }
    return REASON_NONE;
}

void claim_rules_add_headers(const struct filter *filter)
{
    struct route_claims rules = route_claims(filter->exchange->policy->spec->auth);
    struct buf *value = &filter->exchange->worker->value;
    for (size_t i = 0; i < rules.header_count; i++) {
        const char *claim = rules.headers[i]->claim;
        const char *header = rules.headers[i]->header;
        buf_reset(value);
        if (!auth_claim(filter->exchange, claim, value)) {
            FILTER_STEP(filter->exchange, "%s is not set: the token has no text in the claim %s",
                        header, claim);
        } else if (!auth_fits_in_header(value)) {
            FILTER_STEP(filter->exchange,
                        "%s is not set: the claim %s has a control character or an outer space",
                        header, claim);
        } else {
            http_fields_add(filter->added, header, value->data);
        }
    }
}
