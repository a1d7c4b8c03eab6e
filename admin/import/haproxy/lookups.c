/*
 * Turns computed backend names, map lookups and use-server into one plain rule for each result.
 */
#include "admin/import/haproxy/rules.h"

#include "admin/import/haproxy/backend.h"

#include <stdlib.h>
#include <strings.h>

enum { ENTRY_WORK = 12 << 10, PAID_ENTRIES_MAX = 20000 };

/* The keys point into one text, so their addresses give the order of the file. */
static int longest_key_first(const void *left, const void *right)
{
    const char *one = (*(const struct list *const *)left)->items[0];
    const char *other = (*(const struct list *const *)right)->items[0];
    int order = (int)strlen(other) - (int)strlen(one);
    return order != 0 ? order : (one > other) - (one < other);
}

struct list *hap_map_entries(struct config *config, const struct line *line,
                             const struct call *converter, const char **method)
{
    if (!among(converter->name, "map map_str map_beg map_end map_sub map_dir map_dom map_reg")) {
        return NULL;
    }
    *method = same(converter->name, "map") ? "str" : converter->name + strlen("map_");
    struct list *entries = hap_file_lines(config, line, call_arg(converter, 0));
    for (size_t i = 0; entries != NULL && i < entries->count; i++) {
        struct list *pair = hap_new(config, sizeof(*pair));
        char *value = entries->items[i];
        hap_push(config, pair, strsep(&value, " \t"));
        value = value != NULL ? value + strspn(value, " \t") : hap_new(config, 1);
        for (size_t len = strlen(value); len > 0 && strchr(" \t", value[len - 1]) != NULL;) {
            value[--len] = '\0';
        }
        hap_push(config, pair, value);
        entries->items[i] = pair;
    }
    if (entries != NULL && entries->count > 0 && same(*method, "beg")) {
        qsort(entries->items, entries->count, sizeof(void *), longest_key_first);
    }
    return entries;
}

struct lookup {
    struct config *config;
    const struct section *section;
    const struct line *line;
    size_t at;          /* the word with the lookup */
    size_t end;         /* of the action */
    const char *before; /* the format around it */
    const char *behind;
    const char *key; /* the expression whose result is looked up */
    struct list *choices;
};

/* A name that is no backend selects the default one, and skips the later use_backend rules. */
static const char *existing_backend(const struct lookup *lookup, const char *name)
{
    if (hap_find(lookup->config->backends, name) != NULL) {
        return name;
    }
    const struct line *line = hap_setting(lookup->section, "default_backend");
    const struct line *head = lookup->section->head;
    return line == NULL && same(word(head, 0), "listen") ? word(head, 1) : word(line, 1);
}

/* `pattern` is NULL for the requests that no other choice takes. */
static void add_choice(const struct lookup *lookup, const char *method, const char *pattern,
                       const char *result)
{
    struct config *config = lookup->config;
    bool selects = same(word(lookup->line, 0), "use_backend");
    const char *text =
        hap_printf(config, "%s%s%s", lookup->before,
                   selects ? result : hap_escape(config, result, '%'), lookup->behind);
    struct choice *choice = hap_new(config, sizeof(*choice));
    choice->action = hap_line(config, lookup->line, (const char *[]){NULL});
    for (size_t i = 0; i < lookup->end; i++) {
        const char *own = i != lookup->at ? word(lookup->line, i)
                          : selects       ? existing_backend(lookup, text)
                                          : text;
        hap_push(config, &choice->action->words, unconst(own));
    }
    if (pattern != NULL) {
        choice->condition = hap_line(
            config, lookup->line,
            (const char *[]){"if", "{", lookup->key, "-m", method, "--", pattern, "}", NULL});
        choice->condition->lookup = true;
    }
    hap_push(config, lookup->choices, choice);
}

/* A map's default replaces a key that is not listed. Without a sample, the result is empty. */
static bool needs_sample(const struct lookup *lookup, const struct call *fetch, const char *result)
{
    struct config *config = lookup->config;
    if (*result == '\0' || among(fetch->name, "path pathq url base method capture.req.uri src") ||
        (among(fetch->name, "req.hdr req.fhdr") && strcasecmp(call_arg(fetch, 0), "host") == 0)) {
        return false;
    }
    const char *with = hap_printf(config, "%s%s%s", lookup->before, result, lookup->behind);
    const char *without = hap_printf(config, "%s%s", lookup->before, lookup->behind);
    return !same(word(lookup->line, 0), "use_backend") ||
           !same(existing_backend(lookup, with), existing_backend(lookup, without));
}

static bool expand_map(struct lookup *lookup, const struct piece *piece)
{
    struct config *config = lookup->config;
    const struct call *map = piece->calls.items[piece->calls.count - 1];
    const char *method = NULL;
    const struct list *entries = hap_map_entries(config, lookup->line, map, &method);
    if (entries == NULL || piece->calls.count == 1) {
        return false;
    }
    if (config->one_table && config->draft.budget > 0) { /* no more compact form is left */
        size_t paid = MIN(entries->count, PAID_ENTRIES_MAX - config->paid_entries);
        config->paid_entries += paid;
        config->draft.budget += paid * ENTRY_WORK;
    }
    lookup->key =
        hap_printf(config, "%.*s", (int)(strstr(piece->text, ",map") - piece->text), piece->text);
    for (size_t i = 0; i < entries->count && config->draft.budget > 0; i++) {
        const struct list *pair = entries->items[i];
        add_choice(lookup, method, pair->items[0], pair->items[1]);
    }
    const struct line *line = lookup->line;
    size_t end = lookup->end;
    bool only_found = map->args.count == 1 && line->words.count == end + 6 &&
                      same(word(line, end), "if") && same(word(line, end + 2), piece->text) &&
                      same(word(line, end + 4), "found");
    bool skips_empty = hap_position(line, 1, "ignore-empty") < end && *lookup->before == '\0' &&
                       *lookup->behind == '\0';
    for (size_t i = 0; i < lookup->choices->count; i++) {
        ((struct choice *)lookup->choices->items[i])->suffices = only_found;
    }
    const char *otherwise = call_arg(map, 1);
    if (needs_sample(lookup, piece->calls.items[0], otherwise)) {
        add_choice(lookup, "found", "", otherwise);
        otherwise = "";
    }
    if (!only_found && (!skips_empty || *otherwise != '\0')) {
        add_choice(lookup, NULL, NULL, otherwise);
    }
    return true;
}

/* A field of the Host or the path becomes a test on the whole. */
static const char *field_pattern(struct lookup *lookup, const struct piece *piece, const char *text)
{
    struct config *config = lookup->config;
    const struct call *field = piece->calls.items[piece->calls.count - 1];
    const char *delimiter = call_arg(field, 1);
    long number = hap_number(call_arg(field, 0));
    const char *suffix = hap_printf(config, ",field(%s,%s)", call_arg(field, 0), delimiter);
    const char *whole = hap_between(config, piece->text, "", suffix);
    if (whole == NULL || number < 1 || !among(delimiter, ". /")) {
        return NULL;
    }
    lookup->key = whole;
    return strstr(text, delimiter) != NULL
               ? "(?!)"
               : hap_printf(config, "^(?:[^%s]*[%s]){%ld}%s(?:[%s]|$)", delimiter, delimiter,
                            number - 1, hap_quote(config, text), delimiter);
}

static void expand_names(struct lookup *lookup, const struct piece *piece)
{
    struct config *config = lookup->config;
    lookup->key = piece->text;
    for (void *at = json_object_iter(config->backends); at != NULL && hap_spend(config, 64);
         at = json_object_iter_next(config->backends, at)) {
        const char *text =
            hap_between(config, json_object_iter_key(at), lookup->before, lookup->behind);
        if (text != NULL && *text != '\0') {
            const char *pattern = field_pattern(lookup, piece, text);
            add_choice(lookup, pattern != NULL ? "reg" : "str", pattern != NULL ? pattern : text,
                       text);
        }
    }
    add_choice(lookup, NULL, NULL, "");
}

struct list *hap_choices(struct config *config, const struct section *section,
                         const struct line *line, size_t end)
{
    bool selects = same(word(line, 0), "use_backend");
    bool redirects = same(word(line, 0), "http-request") && same(word(line, 1), "redirect");
    struct lookup lookup = {config, section, line, .end = end, .before = "", .behind = ""};
    lookup.at = selects ? 1 : hap_position(line, 2, "location prefix") + 1;
    if ((!selects && !redirects) || strchr(word(line, lookup.at), '%') == NULL || line->variable) {
        return NULL;
    }
    const struct list *pieces = hap_pieces(config, word(line, lookup.at));
    const struct piece *found = NULL;
    for (size_t i = 0; pieces != NULL && i < pieces->count; i++) {
        const struct piece *piece = pieces->items[i];
        const char **side = found != NULL ? &lookup.behind : &lookup.before;
        if (piece->calls.count == 0) {
            *side = hap_printf(config, "%s%s", *side, hap_escape(config, piece->text, '%'));
        } else if (found == NULL && (selects || strstr(piece->text, ",map") != NULL)) {
            found = piece;
        } else if (selects) {
            return NULL;
        } else {
            *side = hap_printf(config, "%s%%[%s]", *side, piece->text);
        }
    }
    if (found == NULL) {
        return NULL;
    }
    lookup.choices = hap_new(config, sizeof(*lookup.choices));
    if (strstr(found->text, ",map") != NULL) {
        return expand_map(&lookup, found) ? lookup.choices : NULL;
    }
    expand_names(&lookup, found);
    return lookup.choices;
}

/*
 * Translates use-server. The rule leads to a copy of its section, whose Backend has the chosen
 * server as its only regular endpoint.
 */

enum { ANY_PORT = 32768 }; /* stands for the client's port where the address does not matter */

static bool is_checked(const struct server *server)
{
    return server_is(server, "check") || has_member(server->options, "track");
}

static bool can_fail_over(const struct section *backend, const struct server *server)
{
    return is_checked(server) || hap_setting(backend, "option redispatch") != NULL;
}

static const char *obstacle(const struct section *section, const struct list *servers,
                            const struct server *chosen)
{
    const struct line *balance = hap_setting(section, "balance");
    if (hap_setting(section, "cookie") != NULL || hap_find(section->settings, "stick") != NULL ||
        hap_find(section->settings, "appsession") != NULL ||
        hap_setting(section, "option persist") != NULL) {
        return "it cannot be combined with persistence";
    }
    if (balance != NULL &&
        !among(word(balance, 1), "roundrobin static-rr leastconn first random source")) {
        return "it cannot be combined with this balance algorithm";
    }
    for (size_t i = 0; i < servers->count; i++) {
        const struct server *server = servers->items[i];
        if (hap_number(server_option(server, "maxconn")) > 0 ||
            hap_number(server_option(server, "minconn")) > 0) {
            return "several Backends cannot share a server's maxconn";
        }
        if (server != chosen && server_is(server, "backup") && can_fail_over(section, chosen)) {
            return "Skein cannot fail over to the other servers first and then to the backups";
        }
    }
    return NULL;
}

const char *hap_read_use_server(struct config *config, const struct section *section,
                                struct rule *rule, const struct line *line)
{
    struct list servers = hap_read_servers(config, section, ANY_PORT);
    const struct server *chosen = NULL;
    for (size_t i = 0; i < servers.count && chosen == NULL; i++) {
        const struct server *server = servers.items[i];
        if (same(word(server->line, 0), "server") && same(word(server->line, 1), word(line, 1))) {
            chosen = server;
        }
    }
    if (chosen == NULL || !among(word(line, 2), "if unless")) {
        return "it needs the name of a server of this section, and a condition";
    }
    const char *cause = obstacle(section, &servers, chosen);
    if (cause != NULL) {
        return cause;
    }
    rule->action = USE_SERVER;
    rule->value = json_boolean(is_checked(chosen));
    if (server_is(chosen, "disabled")) {
        rule->guard = hap_test(config, (struct test){.subject = ALWAYS, .negated = true});
        return NULL;
    }
    for (size_t i = 0; i < section->rules.count && hap_spend(config, 8); i++) {
        const struct rule *earlier = section->rules.items[i];
        if (earlier->backend != NULL && earlier->backend->chosen == chosen->line) {
            rule->backend = earlier->backend;
            return NULL;
        }
    }
    struct section *copy = memcpy(hap_new(config, sizeof(*copy)), section, sizeof(*copy));
    copy->chosen = chosen->line;
    copy->emitted = hap_keep(config, json_object());
    copy->rules = (struct list){0};
    rule->backend = copy;
    return NULL;
}

struct list hap_prefer_chosen(struct config *config, const struct section *backend,
                              struct list servers)
{
    struct list kept = {0};
    bool keeps_others = false;
    for (size_t i = 0; i < servers.count; i++) {
        struct server *server = servers.items[i];
        if (server->line == backend->chosen) {
            put(server->options, "weight", json_string("1"));
            put(server->options, "backup", json_string("off"));
            hap_push(config, &kept, server);
            keeps_others = can_fail_over(backend, server);
        }
    }
    for (size_t i = 0; i < servers.count && keeps_others; i++) {
        struct server *server = servers.items[i];
        if (server->line != backend->chosen && hap_number(server_option(server, "weight")) > 0) {
            put(server->options, "backup", json_string("on"));
            hap_push(config, &kept, server);
        }
    }
    return kept;
}
