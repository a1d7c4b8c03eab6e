/*
 * The memory, work limit and small utilities of one translation; see the header.
 */
#include "admin/import/draft.h"

#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"

#include <fnmatch.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

/* Work is counted roughly in bytes of memory. Its limit keeps time linear in the input's size. */
enum { WORK_BASE = 32 << 20, WORK_PER_BYTE = 256 };

void draft_init(struct draft *draft, size_t input_bytes)
{
    *draft =
        (struct draft){.values = json_array(), .budget = WORK_BASE + input_bytes * WORK_PER_BYTE};
}

bool draft_spend(struct draft *draft, size_t work)
{
    draft->budget -= MIN(work, draft->budget);
    return draft->budget > 0;
}

void *draft_new(struct draft *draft, size_t size)
{
    (void)draft_spend(draft, size + 32);
    void **block = mem_new(sizeof(void *) + size);
    *block = draft->blocks;
    draft->blocks = block;
    return block + 1;
}

char *draft_printf(struct draft *draft, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    size_t size = (size_t)vsnprintf(NULL, 0, fmt, args) + 1;
    va_end(args);
    char *text = draft_new(draft, size);
    va_start(args, fmt);
    (void)vsnprintf(text, size, fmt, args);
    va_end(args);
    return text;
}

json_t *draft_keep(struct draft *draft, json_t *value)
{
    (void)draft_spend(draft, 256);
    (void)json_array_append_new(draft->values, value);
    return value;
}

void draft_push(struct draft *draft, struct list *list, void *item)
{
    if ((list->count & (list->count - 1)) == 0) {
        void **items = draft_new(draft, (2 * list->count + 1) * sizeof(*items));
        for (size_t i = 0; i < list->count; i++) {
            items[i] = list->items[i];
        }
        list->items = items;
    }
    list->items[list->count++] = item;
}

void draft_release(struct draft *draft)
{
    json_decref(draft->values);
    while (draft->blocks != NULL) {
        void **block = draft->blocks;
        draft->blocks = *block;
        mem_free(block);
    }
}

const char *draft_dump(struct draft *draft, const json_t *value)
{
    size_t size = value != NULL ? json_dumpb(value, NULL, 0, JSON_COMPACT) : 0;
    char *text = draft_new(draft, size + 1);
    (void)json_dumpb(value, text, size, JSON_COMPACT);
    return text;
}

json_t *draft_pick(struct draft *draft, const json_t *object, const char *keys)
{
    json_t *picked = draft_keep(draft, json_object());
    for (char *rest = draft_printf(draft, "%s", keys); rest != NULL;) {
        const char *key = strsep(&rest, " ");
        put(picked, key, json_incref(json_object_get(object, key)));
    }
    return picked;
}

bool draft_same_fields(struct draft *draft, const json_t *one, const json_t *other,
                       const char *paths)
{
    bool equal = true;
    for (char *rest = draft_printf(draft, "%s", paths); rest != NULL && equal;) {
        const char *path = strsep(&rest, " ");
        equal = value_at(one, path) == value_at(other, path) ||
                json_equal(value_at(one, path), value_at(other, path));
    }
    return equal;
}

void draft_map_set(json_t *map, const char *key, const void *item)
{
    put(map, key, json_integer((intptr_t)item));
}

void *draft_find(const json_t *map, const char *key)
{
    return (void *)(intptr_t)json_integer_value(json_object_get(map, key));
}

struct list *draft_group(struct draft *draft, json_t *map, const char *key)
{
    struct list *list = draft_find(map, key);
    if (list == NULL) {
        list = draft_new(draft, sizeof(*list));
        draft_map_set(map, key, list);
    }
    return list;
}

json_t *draft_object(json_t *parent, const char *key)
{
    if (json_object_get(parent, key) == NULL) {
        put(parent, key, json_object());
    }
    return json_object_get(parent, key);
}

json_t *draft_array(json_t *parent, const char *key)
{
    if (json_object_get(parent, key) == NULL) {
        put(parent, key, json_array());
    }
    return json_object_get(parent, key);
}

int draft_index(const char *text, const char *words)
{
    for (int idx = 0; *words != '\0'; idx++) {
        size_t len = strcspn(words, " ");
        if (strncmp(text, words, len) == 0 && text[len] == '\0') {
            return idx;
        }
        words += len + (words[len] == ' ');
    }
    return -1;
}

long draft_number(const char *text)
{
    size_t len = strspn(text, "0123456789");
    return len > 0 && len < 10 && text[len] == '\0' ? strtol(text, NULL, 10) : -1;
}

const char *draft_padded(struct draft *draft, const char *text)
{
    enum { VECTOR_BYTES = 64 };
    size_t size = strlen(text) + 1;
    return memcpy(draft_new(draft, size + VECTOR_BYTES), text, size);
}

const char *draft_pem_blocks(struct draft *draft, const char *text, const char *label)
{
    char *blocks = draft_new(draft, strlen(text) + 2);
    char *out = blocks;
    bool inside = false;
    for (char *rest = draft_printf(draft, "%s", text); rest != NULL;) {
        const char *row = strsep(&rest, "\r\n");
        inside |= after(row, "-----BEGIN ") != NULL && strstr(row, label) != NULL;
        if (inside && *row != '\0') {
            out = stpcpy(stpcpy(out, row), "\n");
        }
        inside &= after(row, "-----END ") == NULL;
    }
    return blocks;
}

const char *draft_escape(struct draft *draft, const char *text, const char *doubled)
{
    char *result = draft_new(draft, (2 * strlen(text)) + 1);
    for (char *out = result; *text != '\0'; *out++ = *text++) {
        if (strchr(doubled, *text) != NULL) {
            *out++ = *text;
        }
    }
    return result;
}

char *draft_to_lower(char *text)
{
    return ascii_lower(text, strlen(text));
}

char *draft_replace(char *text, const char *bytes, char with)
{
    for (char *at = text; (at = strpbrk(at, bytes)) != NULL; at++) {
        *at = with;
    }
    return text;
}

char *draft_trim(char *text, const char *blanks)
{
    for (size_t len = strlen(text); len > 0 && strchr(blanks, text[len - 1]) != NULL; len--) {
        text[len - 1] = '\0';
    }
    return text + strspn(text, blanks);
}

bool draft_is_listed(const char *name, const char *patterns)
{
    for (const char *at = patterns; *at != '\0'; at += *at == ' ') {
        char pattern[64];
        size_t len = strcspn(at, " ");
        if ((strchr("*?[", *at) != NULL || *at == *name) && len < sizeof(pattern)) {
            memcpy(pattern, at, len);
            pattern[len] = '\0';
            if (fnmatch(pattern, name, 0) == 0) {
                return true;
            }
        }
        at += len;
    }
    return false;
}
