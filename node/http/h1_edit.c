/*
 * Edits of header fields; see h1_edit.h.
 */
#include "node/http/h1_edit.h"

#include "node/base/ascii.h"
#include "node/http/h1_int.h"
#include "node/http/header_alias.h"

static const char *const refused_names[] = {
    "connection", "content-length",   "expect", "host",    "http2-settings",    "keep-alive",
    "proxy",      "proxy-connection", "te",     "trailer", "transfer-encoding", "upgrade",
};

bool h1_edit_refuses(const char *name, size_t len)
{
    for (size_t i = 0; i < ARRAY_LEN(refused_names); i++) {
        if (ascii_equals_nocase(name, len, refused_names[i])) {
            return true;
        }
    }
    return false;
}

bool h1_name_is_unusual(const char *name, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        int lower = name[i] | 0x20;
        if ((lower < 'a' || lower > 'z') && (name[i] < '0' || name[i] > '9') && name[i] != '-') {
            return true;
        }
    }
    return false;
}

void h1_drop_id(struct h1_head *head, enum h1_name id)
{
    if ((head->present & H1_BIT(id)) == 0) {
        return;
    }
    for (uint32_t i = 0; i < head->field_count; i++) {
        if (head->fields[i].id == id) {
            head->fields[i].drop = true;
        }
    }
}

void h1_drop_named(struct h1_head *head, const char *bytes, const char *name, size_t len)
{
    for (uint32_t i = 0; i < head->field_count; i++) {
        struct h1_field *field = &head->fields[i];
        if (field->name.len == len && header_alias_matches(bytes + field->name.off, name, len)) {
            field->drop = true;
        }
    }
}

void h1_drop_prefix(struct h1_head *head, const char *bytes, const char *prefix, size_t len,
                    struct buf *lines)
{
    for (uint32_t i = 0; i < head->field_count; i++) {
        struct h1_field *field = &head->fields[i];
        if (field->name.len >= len && strncasecmp(bytes + field->name.off, prefix, len) == 0) {
            field->drop = true;
        }
    }
    http_fields_remove(lines, prefix, len, true);
}

static void put_edit(const struct h1_edit *edit, template_source_fn *source, void *ctx,
                     struct buf *lines)
{
    size_t before = lines->len;
    (void)buf_put(lines, edit->name, edit->name_len);
    (void)buf_put(lines, ": ", 2);
    size_t value = lines->len;
    template_render(edit->value, source, ctx, lines);
    bool is_absent = lines->len == value && edit->value->has_vars && !edit->keeps_empty;
    if (is_absent || buf_put(lines, "\r\n", 2) != RC_OK) { /* never leave a part of a line */
        lines->len = before;
        if (lines->data != NULL) {
            lines->data[before] = '\0';
        }
    }
}

/* Returns whether the message has a value for the name. Drops empty fields and other spellings. */
static bool keep_existing(const struct h1_edit *edit, struct h1_head *head, const char *bytes,
                          const struct buf *lines)
{
    struct http_field added;
    bool found = http_fields_find(http_fields_of(lines), edit->name, &added) && added.value_len > 0;
    for (uint32_t i = 0; i < head->field_count; i++) {
        struct h1_field *field = &head->fields[i];
        const char *name = bytes + field->name.off;
        if (field->name.len == edit->name_len &&
            header_alias_matches(name, edit->name, edit->name_len)) {
            field->drop |=
                field->value.len == 0 || strncasecmp(name, edit->name, edit->name_len) != 0;
            found |= !field->drop && !field->hop;
        }
    }
    return found;
}

void h1_edits_apply(const struct h1_edits *edits, struct h1_head *head, const char *bytes,
                    template_source_fn *source, void *ctx, struct buf *lines)
{
    for (size_t i = 0; i < edits->count && !lines->full; i++) {
        const struct h1_edit *edit = &edits->items[i];
        if (edit->action == H1_EDIT_SET_IF_ABSENT && keep_existing(edit, head, bytes, lines)) {
            continue;
        }
        if (edit->action != H1_EDIT_ADD) {
            http_fields_remove(lines, edit->name, edit->name_len, false);
            h1_drop_named(head, bytes, edit->name, edit->name_len);
        }
        if (edit->action != H1_EDIT_DELETE) {
            put_edit(edit, source, ctx, lines);
        }
    }
}

struct template_value h1_value_named(const struct h1_head *head, const char *bytes,
                                     const char *name, size_t len, struct buf *scratch)
{
    struct template_value value = {.at = "", .len = 0};
    size_t found = 0;
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        if (!h1_field_is(field, bytes, name, len)) {
            continue;
        }
        const char *part = bytes + field->value.off;
        if (found++ == 0) {
            value = (struct template_value){.at = part, .len = field->value.len};
            continue;
        }
        if (found == 2) {
            buf_reset(scratch);
            (void)buf_put(scratch, value.at, value.len);
        }
        (void)buf_put(scratch, ", ", 2); /* what does not fit is left out whole */
        (void)buf_put(scratch, part, field->value.len);
        value = (struct template_value){.at = scratch->data, .len = scratch->len};
    }
    return value;
}

struct template_value h1_last_line(const struct h1_head *head, const char *bytes, const char *name,
                                   size_t len)
{
    for (uint32_t i = head->field_count; i-- != 0;) {
        const struct h1_field *field = &head->fields[i];
        if (h1_field_is(field, bytes, name, len)) {
            return (struct template_value){.at = bytes + field->value.off, .len = field->value.len};
        }
    }
    return (struct template_value){.at = ""};
}

struct template_value h1_last_element(struct template_value list)
{
    size_t start = 0;
    bool quoted = false;
    for (size_t i = 0; i < list.len; i++) {
        if (quoted && list.at[i] == '\\') {
            i++;
        } else if (list.at[i] == '"') {
            quoted = !quoted;
        } else if (!quoted && list.at[i] == ',') {
            start = i + 1;
        }
    }
    while (start < list.len && (list.at[start] == ' ' || list.at[start] == '\t')) {
        start++;
    }
    return (struct template_value){.at = list.at + start, .len = list.len - start};
}
