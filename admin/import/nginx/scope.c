/*
 * Turns blocks into scopes, and looks up their own and inherited directives.
 */
#include "admin/import/nginx/config.h"

#include <stdlib.h>
#include <strings.h>

static struct scope *read_block(struct config *config, const struct nginx_directive *directive,
                                struct scope *parent, enum context context);

struct list ngx_own(const struct scope *scope, const char *name)
{
    const struct list *list = draft_find(scope->settings, name);
    return list != NULL ? *list : (struct list){0};
}

struct list ngx_settings(const struct scope *scope, const char *name)
{
    struct list list = {0};
    for (; scope != NULL && list.count == 0; scope = scope->parent) {
        list = ngx_own(scope, name);
    }
    return list;
}

const struct nginx_directive *ngx_setting(const struct scope *scope, const char *name)
{
    struct list list = ngx_settings(scope, name);
    return list.count > 0 ? list.items[list.count - 1] : NULL;
}

const char *ngx_value(const struct scope *scope, const char *name, const char *otherwise)
{
    const struct nginx_directive *directive = ngx_setting(scope, name);
    return directive != NULL ? WORD(directive, 1) : otherwise;
}

bool ngx_is_on(const struct scope *scope, const char *name, bool otherwise)
{
    return strcasecmp(ngx_value(scope, name, otherwise ? "on" : "off"), "on") == 0;
}

bool ngx_is_closed(const struct scope *scope)
{
    while (scope != NULL && !scope->closed) {
        scope = scope->parent;
    }
    return scope != NULL;
}

long ngx_limit_size(const struct nginx_directive *limit)
{
    const char *size =
        same(WORD(limit, 0), "limit_req") ? ngx_option(limit, "burst=") : WORD(limit, 2);
    return size != NULL ? draft_number(size) : 0;
}

static const char *zone_size_key(struct config *config, const struct nginx_directive *limit)
{
    const char *zone = ngx_option(limit, "zone=");
    return TEXT(config, "size %s", zone != NULL ? zone : WORD(limit, 1));
}

long ngx_zone_size(struct config *config, const struct scope *scope,
                   const struct nginx_directive *limit)
{
    return (long)json_integer_value(
        json_object_get(scope->definitions, zone_size_key(config, limit)));
}

static void close_scope(struct config *config, struct scope *scope,
                        const struct nginx_directive *at, const char *cause)
{
    LOST(config, at, "%s; the traffic of the %s block around it is refused", cause,
         WORD(scope->directive, 0));
    scope->closed = true;
}

static void read_location(struct config *config, struct scope *parent,
                          const struct nginx_directive *directive)
{
    static const char *const modifiers[] = {"=", "~*", "~", ""};
    struct scope *location = read_block(config, directive, parent, IN_LOCATION);
    const char *modifier = WORD(directive, 1);
    location->name = WORD(directive, 2);
    for (size_t i = 0; directive->words.count == 2 && i < ARRAY_LEN(modifiers); i++) {
        if (after(WORD(directive, 1), modifiers[i]) != NULL) {
            modifier = modifiers[i];
            location->name = after(WORD(directive, 1), modifier);
            break;
        }
    }
    location->ignore_case = same(modifier, "~*");
    location->stops_search = same(modifier, "^~");
    location->comparison = *modifier == '='                              ? EQUALS
                           : *modifier == '~'                            ? REGEX
                           : *modifier == '\0' && *location->name == '@' ? NAMED
                                                                         : BEGINS;
    ngx_define_health_check(config, location);
    const char *key = TEXT(config, "location %d %s", location->comparison, location->name);
    if (!among(modifier, " = ~ ~* ^~")) {
        close_scope(config, parent, directive, "the location has an invalid modifier");
    } else if (location->comparison <= BEGINS && ngx_own(parent, key).count > 0) {
        close_scope(config, parent, directive, "an earlier location has the same path");
    } else if (location->comparison == REGEX &&
               ngx_pattern(config, location->name, location->ignore_case, true) == NULL) {
        close_scope(config, parent, directive, "the regular expression is invalid or too long");
    } else {
        PUSH(config, draft_group(&config->draft, parent->settings, key), location);
        PUSH(config, location->comparison <= BEGINS ? &parent->literals : &parent->locations,
             location);
    }
}

static void define(struct config *config, struct scope *scope,
                   const struct nginx_directive *directive, const char *key)
{
    if (after(WORD(directive, 0), "set") == NULL || draft_find(scope->definitions, key) == NULL) {
        draft_map_set(scope->definitions, ngx_lower(config, key), directive);
    }
}

/* Some directives share one list, in which their order is kept. */
static const char *list_of(const char *name)
{
    static const char *const lists[] = {"allow", "root", "more_set_headers",
                                        "more_set_input_headers"};
    int idx = draft_index(name, "deny alias more_clear_headers more_clear_input_headers");
    return idx >= 0 ? lists[idx] : name;
}

/* Each entry of a long list can become a route for each name and port of its server. */
static void allow_work(struct config *config, size_t entries)
{
    enum { ENTRY_WORK = 128 << 10, LIST_WORK_MAX = 1 << 30 };
    size_t work = MIN(entries * ENTRY_WORK, LIST_WORK_MAX - config->list_work);
    config->list_work += work;
    config->draft.budget += config->draft.budget > 0 ? work : 0;
}

static void read_directive(struct config *config, struct scope *scope,
                           const struct nginx_directive *directive)
{
    const char *name = WORD(directive, 0);
    bool in_server = scope->context == IN_SERVER;
    allow_work(config,
               same(name, "map") ? directive->children.count : among(name, "location rewrite"));
    if (same(name, "server")) {
        enum context context = scope->context == IN_HTTP ? IN_SERVER : IN_STREAM_SERVER;
        PUSH(config, &scope->servers, read_block(config, directive, scope, context));
    } else if (same(name, "location")) {
        read_location(config, scope, directive);
    } else if (same(name, "limit_except")) {
        scope->limit_except = read_block(config, directive, scope, IN_LIMIT_EXCEPT);
    } else if (among(name, "if set set_escape_uri rewrite return break")) {
        struct statement *statement = NEW(config, struct statement);
        statement->directive = directive;
        if (directive->has_block) {
            statement->block =
                read_block(config, directive, scope, in_server ? IN_SERVER_IF : IN_LOCATION_IF);
        }
        PUSH(config, &scope->script, statement);
    } else {
        PUSH(config, draft_group(&config->draft, scope->settings, list_of(name)), directive);
    }
    if (same(name, "upstream")) {
        define(config, scope, directive, TEXT(config, "upstream %s", WORD(directive, 1)));
    } else if (among(name, "map geo split_clients set set_escape_uri auth_request_set")) {
        define(config, scope, directive,
               directive->has_block ? LAST_WORD(directive) : WORD(directive, 1));
    } else if (among(name, "limit_req_zone limit_conn_zone")) {
        const char *zone = ngx_option(directive, "zone=");
        zone = zone != NULL ? zone : "";
        define(config, scope, directive, TEXT(config, "zone %.*s", (int)strcspn(zone, ":"), zone));
    } else if (among(name, "limit_req limit_conn")) {
        put(scope->definitions, zone_size_key(config, directive),
            json_integer(MAX(ngx_limit_size(directive), ngx_zone_size(config, scope, directive))));
    } else if (among(name, "error_page try_files auth_request index rewrite")) {
        PUSH(config, &config->targets,
             same(name, "rewrite") ? WORD(directive, 2) : LAST_WORD(directive));
    }
}

static int longest_first(const void *left, const void *right)
{
    const struct scope *one = *(const struct scope *const *)left;
    const struct scope *other = *(const struct scope *const *)right;
    if (one->comparison != other->comparison) {
        return one->comparison == EQUALS ? -1 : 1;
    }
    int order = (int)strlen(other->name) - (int)strlen(one->name);
    return order != 0 ? order : strcmp(one->name, other->name);
}

static struct scope *read_block(struct config *config, const struct nginx_directive *directive,
                                struct scope *parent, enum context context)
{
    struct scope *scope = NEW(config, struct scope);
    *scope = (struct scope){
        .directive = directive,
        .parent = parent,
        .context = context,
        .settings = KEEP(config, json_object()),
        .definitions = parent != NULL ? parent->definitions : KEEP(config, json_object()),
    };
    for (size_t i = 0; i < directive->children.count && draft_spend(&config->draft, 64); i++) {
        if (ngx_check_directive(config, scope, directive->children.items[i])) {
            read_directive(config, scope, directive->children.items[i]);
        }
    }
    if (scope->literals.count > 0) {
        qsort((void *)scope->literals.items, scope->literals.count, sizeof(void *), longest_first);
    }
    return scope;
}

struct scope *ngx_read_scope(struct config *config, const struct nginx_directive *directive)
{
    return read_block(config, directive, NULL,
                      same(WORD(directive, 0), "http") ? IN_HTTP : IN_STREAM);
}
