/*
 * Applies a list of query edits in one pass over the received parameters.
 */
#include "node/http/query_edit.h"

#include "node/base/url.h"
#include "node/http/uri.h"

#include <stdlib.h>
#include <string.h>

void query_put_path_part(struct buf *out, const char *text, size_t len)
{
    for (size_t at = 0; at < len;) {
        char byte = url_take_byte(text, len, &at);
        url_put_encoded(out, &byte, 1);
    }
}

/* Decodes one byte of a name or value, in which "+" is a space. */
static char take_form_byte(const char *text, size_t len, size_t *at)
{
    if (text[*at] == '+') {
        (*at)++;
        return ' ';
    }
    return url_take_byte(text, len, at);
}

void query_put_decoded(struct buf *out, const char *text, size_t len)
{
    for (size_t at = 0; at < len;) {
        (void)buf_putc(out, take_form_byte(text, len, &at));
    }
}

/* Whether "name" or "name=value" has this decoded name. Servers such as PHP end a name at %00.
 * With `is_pattern`, a final "*" of the name matches any rest. */
static bool has_name(const char *text, size_t len, const char *name, bool is_pattern)
{
    for (size_t at = 0; !is_pattern || strcmp(name, "*") != 0; name++) {
        if (at == len || text[at] == '=') {
            return *name == '\0';
        }
        if (take_form_byte(text, len, &at) != *name) {
            return false;
        }
        if (*name == '\0') {
            break;
        }
    }
    return true;
}

void query_put_value(struct buf *out, const char *query, size_t len, const char *name)
{
    struct uri_param param;
    for (size_t cursor = 0; uri_query_next(query, len, &cursor, &param);) {
        /* A name that only equals this one up to a %00 is another parameter to most servers. */
        if (has_name(param.name, param.name_len, name, false) &&
            memmem(param.name, param.name_len, "%00", strlen("%00")) == NULL) {
            query_put_decoded(out, param.value, param.value_len);
            return;
        }
    }
}

static bool removes(const struct query_edit *edit)
{
    return edit->action == QUERY_SET || edit->action == QUERY_DELETE;
}

/* Whether the edit removes a parameter that an earlier edit wrote under this name. */
static bool removes_name(const struct query_edit *edit, const char *name)
{
    size_t len = strlen(edit->name);
    bool is_prefix = edit->action == QUERY_DELETE && len != 0 && edit->name[len - 1] == '*';
    return removes(edit) && strncmp(edit->name, name, is_prefix ? len - 1 : len + 1) == 0;
}

static bool deletes_all(const struct query_edit *edit)
{
    return edit->action == QUERY_DELETE && strcmp(edit->name, "*") == 0;
}

/* Returns the last edit that removes this parameter, or edits->count if none does. */
static size_t find_remover(const struct query_edits *edits, const char *text, size_t len)
{
    for (size_t i = edits->count; i-- != 0;) {
        const struct query_edit *edit = &edits->items[i];
        if (removes(edit) && has_name(text, len, edit->name, edit->action == QUERY_DELETE)) {
            return i;
        }
    }
    return edits->count;
}

/* Whether a server that also splits at ";" would find a parameter that the edits remove. */
static bool hides_parameter(const struct query_edits *edits, const char *text, size_t len)
{
    size_t part = 0;
    for (size_t at = 0; at < len; at += part + 1) {
        const char *semicolon = memchr(text + at, ';', len - at);
        part = semicolon != NULL ? (size_t)(semicolon - text) - at : len - at;
        if (part != len && find_remover(edits, text + at, part) != edits->count) {
            return true;
        }
    }
    return false;
}

static void put_received(const struct query_edits *edits, const char *text, size_t len,
                         size_t start, struct buf *out)
{
    (void)buf_putc(out, out->len == start ? '?' : '&');
    if (!hides_parameter(edits, text, len)) {
        (void)buf_put(out, text, len);
        return;
    }
    for (size_t i = 0; i < len; i++) {
        (void)(text[i] == ';' ? buf_puts(out, "%3B") : buf_putc(out, text[i]));
    }
}

static void put_edit(const struct query_edits *edits, size_t index, size_t start, struct buf *out)
{
    size_t mark = out->len;
    const char *name = edits->items[index].name;
    (void)buf_putc(out, mark == start ? '?' : '&');
    url_put_encoded(out, name, strlen(name));
    (void)buf_putc(out, '=');
    if (!edits->value(edits->ctx, index, out) && !out->full) {
        out->len = mark;
        out->data[mark] = '\0';
    }
}

/* Whether the edit writes a parameter that no later edit removes. */
static bool has_output(const struct query_edits *edits, size_t index)
{
    for (size_t i = index + 1; i < edits->count; i++) {
        if (removes_name(&edits->items[i], edits->items[index].name)) {
            return false;
        }
    }
    return edits->items[index].action != QUERY_DELETE;
}

void query_edits_apply(const struct query_edits *edits, const char *query, size_t len,
                       struct buf *out)
{
    ASSERT(edits->count <= QUERY_EDITS_MAX);
    bool pending[QUERY_EDITS_MAX] = {0};
    size_t start = out->len;
    for (size_t i = 0; i < edits->count; i++) {
        pending[i] = has_output(edits, i);
        len = deletes_all(&edits->items[i]) ? 0 : len;
        if (pending[i] && edits->items[i].action == QUERY_PREPEND) {
            pending[i] = false;
            put_edit(edits, i, start, out);
        }
    }
    struct uri_param param;
    for (size_t cursor = 0; uri_query_next(query, len, &cursor, &param);) {
        size_t size = (size_t)(query + cursor - param.name);
        size_t remover = find_remover(edits, param.name, size);
        if (remover == edits->count) {
            put_received(edits, param.name, size, start, out);
        } else if (pending[remover]) {
            pending[remover] = false;
            put_edit(edits, remover, start, out);
        }
    }
    for (size_t i = 0; i < edits->count; i++) {
        if (pending[i]) {
            put_edit(edits, i, start, out);
        }
    }
}
