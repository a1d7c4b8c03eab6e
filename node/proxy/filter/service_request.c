/*
 * Copies and edits the client's headers for an auth service or an error Backend.
 */
#include "node/proxy/exchange/identity.h"
#include "node/proxy/filter/headers.h"

#include <strings.h>

static bool is_replaced(const struct filter *filter, const struct h1_edits *edits, const char *name,
                        size_t len)
{
    for (size_t i = 0; i < edits->count; i++) {
        const struct h1_edit *edit = &edits->items[i];
        bool keeps_value = edit->action == H1_EDIT_SET_IF_ABSENT || edit->action == H1_EDIT_REPLACE;
        if (len == edit->name_len && guarded_name_matches(name, edit->name, len) &&
            (!keeps_value || strncasecmp(name, edit->name, len) != 0) &&
            header_edit_result(edits, i, filter) != MATCH_NO) {
            return true;
        }
    }
    return false;
}

static bool is_copied(const struct filter *filter, const struct h1_field *field, const char *name)
{
    static const char *const prefixes[] = {"x-original-", "x-auth-request-", "content-", "if-",
                                           "range"};
    /* A service may read the claims of a CDN, such as CF-Connecting-IP, if the CDN is trusted. */
    uint64_t claims = FWD_CLAIMS;
    if (filter->exchange->peer_trusted && (name[0] | 0x20) != 'x') {
        claims &= ~H1_BIT(H1_PROXY_CLAIM);
    }
    const uint64_t omitted = claims | H1_BIT(H1_HOST) | H1_BIT(H1_EXPECT) |
                             H1_BIT(H1_TRANSFER_ENCODING) | H1_BIT(H1_ACCEPT_ENCODING);
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        size_t len = strlen(prefixes[i]);
        if (field->name.len >= len && guarded_name_matches(name, prefixes[i], len)) {
            return false;
        }
    }
    return !field->hop && !field->drop && (omitted & H1_BIT(field->id)) == 0 &&
           (field->id == H1_AUTHORIZATION ||
            !identity_is_vouched(filter->exchange, name, field->name.len));
}

void service_request_copy(const struct filter *filter, const struct h1_edits *edits,
                          struct buf *list)
{
    const struct h1_head *head = filter->request->message.head;
    const char *bytes = filter->request->message.bytes;
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *at = &head->fields[i];
        const struct http_field field = http_field_of(at, bytes);
        if (is_copied(filter, at, field.name) &&
            !is_replaced(filter, edits, field.name, field.name_len)) {
            http_fields_put(list, &field);
        }
    }
}

void service_request_edit(const struct filter *filter, const struct h1_edits *edits,
                          struct buf *list)
{
    /* A request with an undecided condition was refused before this filter. */
    if (!header_edits_apply_matching(edits, filter, &(struct h1_head){0}, "", list) &&
        edits->has_patterns) {
        list->full = true; /* an expression has reached a limit, so the subrequest is not sent */
    }
}
