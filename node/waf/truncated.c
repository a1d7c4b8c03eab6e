/*
 * Removes an incomplete escape from the end of a truncated body, and closes its last value.
 */
#include "node/waf/truncated.h"

#include <stdio.h>
#include <string.h>

enum { BOUNDARY_LINE_MAX = 100 };

/* Cuts before a run of `lead` that ends within the last `span` bytes. */
static void drop_escape(const char *body, struct waf_body_end *end, char lead, size_t span)
{
    size_t tail = MIN(span, end->len);
    const char *at = memrchr(body + end->len - tail, lead, tail);
    if (at != NULL) {
        end->len = (size_t)(at - body);
        while (end->len > 0 && body[end->len - 1] == lead) {
            end->len--;
        }
    }
}

/* Drops a final multi-byte character, which may be incomplete. */
static void drop_character(const char *body, struct waf_body_end *end)
{
    for (int i = 0; i < 4 && end->len > 0 && (uint8_t)body[end->len - 1] >= 0x80; i++) {
        if ((uint8_t)body[--end->len] >= 0xc0) {
            break;
        }
    }
}

void waf_end_form(const char *body, struct waf_body_end *end)
{
    drop_escape(body, end, '%', 2);
}

void waf_end_json(const char *body, struct waf_body_end *end)
{
    drop_character(body, end);
    drop_escape(body, end, '\\', 5);
    /* Outside a string, the quote causes an error after the last value. */
    (void)snprintf(end->suffix, sizeof(end->suffix), "\"");
}

void waf_end_xml(const char *body, struct waf_body_end *end)
{
    drop_character(body, end);
    drop_escape(body, end, '&', 10);
    /* The parser delivers text when the next tag starts. */
    (void)snprintf(end->suffix, sizeof(end->suffix), "<x/>");
}

void waf_end_multipart(const char *body, struct waf_body_end *end)
{
    const char *line_end = memmem(body, MIN(end->len, BOUNDARY_LINE_MAX), "\r\n", 2);
    if (line_end == NULL || line_end - body < 3 || memcmp(body, "--", 2) != 0) {
        return;
    }
    size_t line = (size_t)(line_end - body);
    size_t last = end->len - line;
    while (last > 0 && (body[last - 1] != '\n' || memcmp(body + last, body, line) != 0)) {
        last--;
    }
    /* A part whose headers are incomplete is left out. */
    bool has_content = memmem(body + last, end->len - last, "\r\n\r\n", 4) != NULL;
    end->len = has_content ? end->len : last;
    (void)snprintf(end->suffix, sizeof(end->suffix), "%s%.*s--\r\n", has_content ? "\r\n" : "",
                   (int)line, body);
}
