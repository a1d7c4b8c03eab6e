/*
 * Expands the variables in an argument to a list of parts, and writes that in a field's syntax.
 */
#include "admin/import/nginx/walk.h"

#include "proto/codec/utf8.h"

#include <strings.h>

enum { PARTS_MAX = 256 };

struct variable {
    const char *name;
    struct list value;
    const struct variable *earlier;
};

const struct part *ngx_part(struct walk *walk, enum part_kind kind, const char *text)
{
    struct part *part = NEW(walk->config, struct part);
    *part = (struct part){.kind = kind, .text = text, .known = kind == LITERAL ? text : NULL};
    return part;
}

void ngx_append(struct walk *walk, struct list *value, struct list more)
{
    if (value->count + more.count > PARTS_MAX) {
        PROBLEM(walk, walk->at, "a value has more than %d parts", PARTS_MAX);
        return;
    }
    for (size_t i = 0; i < more.count; i++) {
        const struct part *part = more.items[i];
        if (part->kind != LITERAL || *part->text != '\0') {
            PUSH(walk->config, value, part);
        }
    }
}

static void append_part(struct walk *walk, struct list *value, const struct part *part)
{
    void *item = unconst(part);
    ngx_append(walk, value, (struct list){&item, part != NULL});
}

void ngx_assign(struct walk *walk, const char *name, struct list value)
{
    struct variable *variable = NEW(walk->config, struct variable);
    *variable = (struct variable){name, value, walk->variables};
    walk->variables = variable;
}

static const struct variable *find_variable(struct walk *walk, const char *name)
{
    const struct variable *variable = walk->variables;
    while (variable != NULL && strcasecmp(variable->name, name) != 0) {
        (void)draft_spend(&walk->config->draft, 1);
        variable = variable->earlier;
    }
    return variable;
}

static bool is_deferred(struct list value)
{
    return value.count == 1 && ((const struct part *)value.items[0])->deferred != NULL;
}

bool ngx_is_deferred(struct walk *walk, const char *name)
{
    const struct variable *variable = find_variable(walk, name);
    return variable != NULL && is_deferred(variable->value);
}

static void append_resolved(struct walk *walk, struct list *value, struct list more)
{
    ngx_append(walk, value, is_deferred(more) ? ngx_resolve(walk, more.items[0]) : more);
}

struct list ngx_expand(struct walk *walk, const struct nginx_directive *at, const char *text)
{
    struct config *config = walk->config;
    struct list value = {0};
    while (*text != '\0' && walk->problem == NULL && config->draft.budget > 0) {
        size_t len = strcspn(text, "$");
        const char *rest = after(text, "$is_args$args");
        if (len > 0) {
            append_part(walk, &value,
                        ngx_part(walk, LITERAL, TEXT(config, "%.*s", (int)len, text)));
        } else if (text[1] >= '1' && text[1] <= '9') {
            void *group = unconst(walk->groups[text[1] - '0']);
            append_resolved(walk, &value, (struct list){&group, group != NULL});
            len = 2;
        } else if (rest != NULL && ngx_name_length(rest) == 0 && walk->uri.query.count == 0 &&
                   !walk->uri.query_dropped) {
            append_part(walk, &value, ngx_part(walk, QUERY_SUFFIX, "$is_args$args"));
            len = (size_t)(rest - text);
        } else {
            const char *name = nginx_scan_variable(&text, &len);
            if (len == 0) {
                PROBLEM(walk, at, "a dollar sign is not followed by the name of a variable");
                break;
            }
            name = TEXT(config, "%.*s", (int)len, name);
            const struct variable *variable = find_variable(walk, name);
            append_resolved(walk, &value,
                            variable != NULL ? variable->value : ngx_variable(walk, at, name));
            continue;
        }
        text += len;
    }
    return value;
}

bool ngx_is_value_group(const struct part *part)
{
    return part->kind == VARIABLE && after(part->text, "%{match.") != NULL;
}

bool ngx_is_constant(struct list value)
{
    for (size_t i = 0; i < value.count; i++) {
        if (((const struct part *)value.items[i])->known == NULL) {
            return false;
        }
    }
    return true;
}

static const char *use_group(struct walk *walk, const struct nginx_directive *at,
                             const struct step *step, const char *reference)
{
    if (walk->used_step != NULL && walk->used_step != step) {
        PROBLEM(walk, at, "%s combines the groups of several expressions", WORD(at, 0));
    }
    walk->used_step = step;
    return reference;
}

static const char *render_part(struct walk *walk, const struct nginx_directive *at,
                               const struct part *part, enum form form)
{
    static const char *const doubled[] = {
        [AS_CONSTANT] = "", [AS_TEST] = "%",     [AS_HEADER] = "%",
        [AS_URL] = "%$",    [AS_LOCATION] = "$", [AS_PATH] = "$"};
    bool has_variables = form != AS_CONSTANT && form != AS_PATH;
    if (part->kind == VARIABLE && same(part->text, "%{auth.user}")) {
        if (form == AS_TEST || !has_variables) {
            PROBLEM(walk, at, "%s cannot use $remote_user, which is known only after the route",
                    WORD(at, 0));
        } else if (value_at(walk->spec, "auth.basic") == NULL) {
            DIFFERS(walk->config, IMPORT_HEADERS, at,
                    "$remote_user is empty where no auth_basic verifies the user");
            return "";
        }
    }
    if (ngx_is_value_group(part)) {
        walk->uses_value_groups = true;
        if (form == AS_TEST || !has_variables) {
            PROBLEM(walk, at, "%s cannot use a group of an expression other than on $uri here",
                    WORD(at, 0));
        }
    }
    if (part->kind == VARIABLE && has_variables && (form != AS_TEST || part->known == NULL)) {
        return part->text;
    }
    if (part->known != NULL) {
        return draft_escape(&walk->config->draft, part->known, doubled[form]);
    }
    if (part->kind == GROUP && (form == AS_URL || form == AS_PATH)) {
        return use_group(walk, at, part->step, part->text);
    }
    if (part->kind == PATH && has_variables) {
        return "%{path}";
    }
    if (part->kind == QUERY_SUFFIX && has_variables) {
        struct test test = {at, ON_VALUE, "%{query}", .comparison = NOT_EMPTY, .text = ""};
        return ngx_holds(walk, &test) ? "?%{query}" : "";
    }
    PROBLEM(walk, at, "%s cannot use %s", WORD(at, 0),
            part->kind == GROUP ? "a group of a regular expression"
            : part->kind == VARIABLE
                ? TEXT(walk->config, "a value of the request (%s) here", part->text)
                : part->text);
    return "";
}

const char *ngx_render(struct walk *walk, const struct nginx_directive *at, struct list value,
                       enum form form)
{
    const char *text = "";
    for (size_t i = 0; i < value.count && walk->config->draft.budget > 0; i++) {
        text = TEXT(walk->config, "%s%s", text, render_part(walk, at, value.items[i], form));
    }
    if (!utf8_is_valid(text, strlen(text))) {
        PROBLEM(walk, at, "the value of %s is not UTF-8", WORD(at, 0));
        return "";
    }
    return text;
}

const char *ngx_text(struct walk *walk, const struct nginx_directive *at, const char *text,
                     enum form form)
{
    return ngx_render(walk, at, ngx_expand(walk, at, text), form);
}

char ngx_split(struct walk *walk, struct list *value, const char *bytes, struct list *ret_rest)
{
    struct list all = *value;
    *ret_rest = (struct list){0};
    for (size_t i = 0; i < all.count; i++) {
        const struct part *part = all.items[i];
        const char *found = part->kind == LITERAL ? strpbrk(part->text, bytes) : NULL;
        if (found != NULL) {
            const char *head = TEXT(walk->config, "%.*s", (int)(found - part->text), part->text);
            *value = (struct list){0};
            ngx_append(walk, value, (struct list){all.items, i});
            append_part(walk, value, ngx_part(walk, LITERAL, head));
            append_part(walk, ret_rest, ngx_part(walk, LITERAL, found + 1));
            ngx_append(walk, ret_rest, (struct list){all.items + i + 1, all.count - i - 1});
            return *found;
        }
    }
    return '\0';
}

struct list ngx_path_after(struct walk *walk, const char *prefix)
{
    struct list value = {0};
    const struct uri *uri = &walk->uri;
    if (uri->whole) {
        const char *rest = uri->known + MIN(strlen(prefix), strlen(uri->known));
        append_part(walk, &value, ngx_part(walk, LITERAL, rest));
        return value;
    }
    const struct part *first = uri->pending.count > 0 ? uri->pending.items[0] : NULL;
    if (first != NULL && first->kind == LITERAL && after(first->text, prefix) != NULL) {
        append_part(walk, &value, ngx_part(walk, LITERAL, after(first->text, prefix)));
        ngx_append(walk, &value, (struct list){uri->pending.items + 1, uri->pending.count - 1});
        return value;
    }
    bool keeps_slash = *prefix == '\0' && *uri->known == '/';
    prefix = keeps_slash ? "/" : prefix;
    struct part *group = unconst(ngx_part(walk, GROUP, "$1"));
    group->step =
        ngx_add_step(walk, TEXT(walk->config, "%s(.*)", ngx_quote(walk->config, prefix)), prefix);
    append_part(walk, &value, ngx_part(walk, LITERAL, keeps_slash ? "/" : ""));
    append_part(walk, &value, group);
    return value;
}
