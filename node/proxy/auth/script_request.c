/*
 * Tells scripts from navigations by Fetch Metadata, which browsers send only to secure origins, and
 * otherwise by older conventions.
 */
#include "node/proxy/auth/script_request.h"

#include <string.h>
#include <strings.h>

static bool equals(const char *bytes, struct h1_span span, const char *text)
{
    return span.len == strlen(text) && strncasecmp(bytes + span.off, text, span.len) == 0;
}

static bool contains(const char *bytes, struct h1_span span, const char *text)
{
    size_t len = strlen(text);
    for (size_t at = 0; at + len <= span.len; at++) {
        if (strncasecmp(bytes + span.off + at, text, len) == 0) {
            return true;
        }
    }
    return false;
}

bool request_is_from_script(const struct http_message *request)
{
    const char *bytes = request->bytes;
    bool declared = false;
    bool names_type = false;
    bool accepts_html = false;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_span name = request->head->fields[i].name;
        struct h1_span value = request->head->fields[i].value;
        if (equals(bytes, name, "Sec-Fetch-Mode")) {
            if (contains(bytes, value, "navigate")) {
                return false;
            }
            /* A service worker can pass on a navigation as same-origin, so Accept decides that. */
            declared = declared || !equals(bytes, value, "same-origin");
            names_type = true;
        } else if (equals(bytes, name, "X-Requested-With")) {
            /* Android's WebView sends the name of its app with navigations. */
            declared = declared || equals(bytes, value, "XMLHttpRequest");
        } else if (equals(bytes, name, "Sec-WebSocket-Version")) {
            declared = true;
        } else if (equals(bytes, name, "Accept")) {
            names_type = names_type || (value.len != 0 && !equals(bytes, value, "*/*"));
            accepts_html = accepts_html || contains(bytes, value, "html");
        }
    }
    return declared || (names_type && !accepts_html);
}
