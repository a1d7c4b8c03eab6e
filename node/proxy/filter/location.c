/*
 * Corrects a URL after each value that a template inserts into its authority, and removes the
 * slashes that would turn a path into an authority.
 */
#include "node/proxy/filter/location.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/url.h"

#include <string.h>

static const char authority_ends[] = "/\\?#"; /* browsers read a backslash as a slash */

static size_t span_until(const char *text, size_t len, const char *stops)
{
    size_t at = 0;
    while (at < len && strchr(stops, text[at]) == NULL) {
        at++;
    }
    return at;
}

struct location location_begin(const struct template *template, struct buf *out)
{
    struct location url = {.template = template, .out = out, .start = out->len};
    if (template->count == 0) {
        return url;
    }
    const struct template_part *first = &template->parts[0];
    if (first->var == TEMPLATE_LITERAL) {
        url.is_path =
            first->len != 0 && first->text[0] == '/' && (first->len == 1 || first->text[1] != '/');
    } else {
        url.is_path = first->var == TEMPLATE_GROUP || first->var == TEMPLATE_MATCH_GROUP ||
                      first->var == TEMPLATE_PATH || first->var == TEMPLATE_REQUEST_TARGET;
        url.may_have_scheme = first->var == TEMPLATE_MATCH_GROUP; /* it may be of a whole URL */
    }
    for (size_t i = 0; i < template->count; i++) {
        const struct template_part *part = &template->parts[i];
        url.may_have_scheme |=
            part->var == TEMPLATE_LITERAL && part->len >= 3 && memcmp(part->text, "://", 3) == 0;
    }
    return url;
}

static bool ends_in_authority(const char *text, size_t len)
{
    size_t at = span_until(text, len, authority_ends);
    if ((at != 0 && text[at - 1] != ':') || len - at < 2 || memcmp(text + at, "//", 2) != 0) {
        return false;
    }
    return span_until(text + at + 2, len - at - 2, authority_ends) == len - at - 2;
}

/* Whether the template goes on with a domain, as in $1.example.com but not in $1.html. */
static bool domain_follows(const struct template *template, size_t part)
{
    for (size_t i = part + 1, seen = 0; i < template->count; i++) {
        const struct template_part *next = &template->parts[i];
        if (next->var != TEMPLATE_LITERAL) {
            if (next->var == TEMPLATE_HOST) {
                return true;
            }
            continue;
        }
        size_t len = span_until(next->text, next->len, "/\\?#:");
        for (size_t j = 0; j < len; j++, seen++) {
            if (next->text[j] == '.' && seen != 0) {
                return true;
            }
        }
        if (len != next->len) {
            break;
        }
    }
    return false;
}

/* Appends a value that starts in the authority, behind the byte `before`. */
static void put_confined(struct buf *out, const char *value, size_t len, char before, bool is_label)
{
    size_t host_len = is_label ? len : span_until(value, len, authority_ends);
    bool is_port = before == ':' && strspn(value, "0123456789") >= host_len;
    bool may_name_host = is_label || before == '/' || before == '.' || before == '-';
    if (host_len != 0 && !is_port && !may_name_host) {
        (void)buf_putc(out, '/');
        host_len = 0;
    }
    for (size_t i = 0; i < len; i++) {
        char escape[3];
        if (i < host_len && strchr(is_label ? "/\\?#@:" : "@", value[i]) != NULL) {
            (void)buf_put(out, url_write_escape(value[i], escape), sizeof(escape));
        } else {
            (void)buf_putc(out, value[i]);
        }
    }
}

void location_confine(struct location *url, size_t part, size_t part_start)
{
    struct buf *out = url->out;
    enum template_var var = url->template->parts[part].var;
    if (var == TEMPLATE_LITERAL || var == TEMPLATE_HOST || out->full || out->len == part_start ||
        !ends_in_authority(out->data + url->start, part_start - url->start)) {
        return;
    }
    size_t len = out->len - part_start;
    char *value = mem_strndup(out->data + part_start, len);
    out->len = part_start;
    put_confined(out, value, len, out->data[part_start - 1], domain_follows(url->template, part));
    url->was_changed |= out->len != part_start + len;
    mem_free(value);
}

/* Turns "https://elsewhere" into a path. */
static void defuse_scheme(struct location *url)
{
    struct buf *out = url->out;
    size_t len = out->len - url->start;
    if (len == 0) {
        return;
    }
    const char *text = out->data + url->start;
    if (memchr(text, ':', span_until(text, len, authority_ends)) != NULL &&
        buf_putc(out, '/') == RC_OK) {
        memmove(out->data + url->start + 1, out->data + url->start, len);
        out->data[url->start] = '/';
        url->was_changed = true;
    }
}

void location_end(struct location *url)
{
    static struct log_limit limit;
    struct buf *out = url->out;
    if (url->is_path && !url->may_have_scheme) {
        defuse_scheme(url);
    }
    size_t end = url->start;
    while (url->is_path && end < out->len && strchr("/\\\t ", out->data[end]) != NULL) {
        end++;
    }
    if (end > url->start + 1) {
        out->data[url->start] = '/';
        memmove(out->data + url->start + 1, out->data + end, out->len - end);
        out->len -= end - url->start - 1;
        out->data[out->len] = '\0';
        url->was_changed = true;
    }
    uint32_t suppressed = 0;
    if (url->was_changed && log_limit_pass(&limit, 1, &suppressed)) {
        log_info("a value in a redirect's URL would have named another host, and was changed",
                 "more=%u", suppressed);
    }
}

void location_render(struct location *url, template_source_fn *source, void *ctx)
{
    for (size_t i = 0; i < url->template->count; i++) {
        size_t start = url->out->len;
        const struct template one = {.parts = &url->template->parts[i], .count = 1};
        template_render(&one, source, ctx, url->out);
        location_confine(url, i, start);
    }
    location_end(url);
}
