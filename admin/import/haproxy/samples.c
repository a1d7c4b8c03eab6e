/*
 * Parses sample expressions and log formats, and finds the lines that set and read variables.
 */
#include "admin/import/haproxy/rules.h"

#include <ctype.h>

#define NAME_BYTES "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-+"

static const char *const synonyms[][2] = {
    {"hdr", "req.hdr"},
    {"cook", "req.cook"},
    {"url_param", "urlp"},
    {"shdr", "res.hdr"},
    {"hdr_cnt", "req.hdr_cnt"},
    {"shdr_cnt", "res.hdr_cnt"},
    {"hdr_val", "req.hdr_val"},
    {"hdr_ip", "req.hdr_ip"},
    {"req_ssl_sni", "req.ssl_sni"},
    {"req_ssl_hello_type", "req.ssl_hello_type"},
    {"req_len", "req.len"},
    {"req_proto_http", "req.proto_http"},
};

static const char *const log_variables[][2] = {
    {"ci", "src"},
    {"cp", "src_port"},
    {"fp", "dst_port"},
    {"f", "fe_name"},
    {"b", "be_name"},
    {"s", "srv_name"},
    {"H", "hostname"},
    {"ID", "unique-id"},
    {"HM", "capture.req.method"},
    {"HU", "capture.req.uri"},
};

/* Reads the arguments after an opening parenthesis. Returns what follows them, or NULL. */
static const char *read_arguments(struct config *config, struct call *call, const char *at)
{
    char *start = hap_new(config, strlen(at) + 1);
    char *out = start;
    for (char quote = '\0'; *at != '\0'; at++) {
        if (*at == quote) {
            quote = '\0';
        } else if (quote == '\0' && (*at == '"' || *at == '\'')) {
            quote = *at;
        } else if (*at == '\\' && quote != '\'' && at[1] != '\0' &&
                   strchr("\\ '\"", at[1]) != NULL) {
            *out++ = *++at;
        } else if (quote == '\0' && (*at == ',' || *at == ')')) {
            if (*at == ',' || *start != '\0' || call->args.count > 0) {
                hap_push(config, &call->args, start);
            }
            if (*at == ')') {
                return at + 1;
            }
            start = ++out;
        } else {
            *out++ = *at;
        }
    }
    return NULL;
}

/* Returns what follows the expression, or NULL. */
static const char *read_calls(struct config *config, struct list *calls, const char *at)
{
    while (config->draft.budget > 0) {
        struct call *call = hap_new(config, sizeof(*call));
        size_t len = strspn(at, NAME_BYTES);
        call->name = hap_printf(config, "%.*s", (int)len, at);
        for (size_t i = 0; i < ARRAY_LEN(synonyms) && calls->count == 0; i++) {
            call->name = same(call->name, synonyms[i][0]) ? synonyms[i][1] : call->name;
        }
        at = at[len] == '(' ? read_arguments(config, call, at + len + 1) : at + len;
        if (len == 0 || at == NULL) {
            return NULL;
        }
        hap_push(config, calls, call);
        if (*at != ',') {
            return at;
        }
        at++;
    }
    return NULL;
}

struct list hap_sample(struct config *config, const char *text)
{
    struct list calls = {0};
    const char *rest = read_calls(config, &calls, text);
    return rest != NULL && *rest == '\0' ? calls : (struct list){0};
}

/* Reads what follows a percent sign. Returns the rest of the format, or NULL. */
static const char *read_piece(struct config *config, struct piece *piece, const char *at)
{
    if (*at == '%') {
        piece->text = "%";
        return at + 1;
    }
    /* HAProxy 2 does not quote a sample in a header, in spite of the flag. */
    at += after(at, "{+Q}[") != NULL ? 4 : 0;
    if (*at == '[') {
        const char *end = read_calls(config, &piece->calls, ++at);
        if (end == NULL || *end != ']') {
            return NULL;
        }
        piece->text = hap_printf(config, "%.*s", (int)(end - at), at);
        return end + 1;
    }
    int len = 0;
    while (isalnum((unsigned char)at[len])) {
        len++;
    }
    len = after(at, "Ts%ms") != NULL ? 5 : len;
    piece->text = hap_printf(config, "%%%.*s", len, at);
    struct call *call = hap_new(config, sizeof(*call));
    call->name = piece->text;
    for (size_t i = 0; i < ARRAY_LEN(log_variables); i++) {
        if (same(call->name + 1, log_variables[i][0])) {
            piece->text = call->name = log_variables[i][1];
            break;
        }
    }
    hap_push(config, &piece->calls, call);
    return len > 0 ? at + len : NULL;
}

struct list *hap_pieces(struct config *config, const char *format)
{
    struct list *pieces = hap_new(config, sizeof(*pieces));
    while (format != NULL && *format != '\0' && config->draft.budget > 0) {
        struct piece *piece = hap_new(config, sizeof(*piece));
        size_t len = strcspn(format, "%");
        piece->text = hap_printf(config, "%.*s", (int)len, format);
        format = len > 0 ? format + len : read_piece(config, piece, format + 1);
        hap_push(config, pieces, piece);
    }
    return format != NULL ? pieces : NULL;
}

bool hap_removes_port(const struct call *call)
{
    if (among(call->name, "field word")) {
        return call->args.count == 2 && same(call_arg(call, 0), "1") &&
               same(call_arg(call, 1), ":");
    }
    return same(call->name, "host_only") ||
           (same(call->name, "regsub") && *call_arg(call, 1) == '\0' &&
            among(call_arg(call, 0), ":[0-9]+$ :[0-9]*$ :\\d+$ :.*$ :.*"));
}

const char *hap_variable_of(struct config *config, const struct call *fetch)
{
    if (same(fetch->name, "capture.req.hdr")) {
        return hap_printf(config, "capture.%s", call_arg(fetch, 0));
    }
    return same(fetch->name, "var") ? call_arg(fetch, 0) : NULL;
}

/* Whether the line takes the next of its frontend's capture slots. */
static bool declares_slot(const struct line *line, const char *verb, size_t at)
{
    return (among(word(line, 0), "capture declare") &&
            same(word(line, 1 + same(word(line, 0), "declare")), "request")) ||
           (among(word(line, 0), "http-request tcp-request") && same(verb, "capture") &&
            same(word(line, at + 2), "len"));
}

/* Fills `name` and `format` if the line sets a variable. A captured sample counts as one. */
static void parse_assignment(struct config *config, struct rule *rule, size_t *slots)
{
    const struct line *line = rule->line;
    size_t at = same(word(line, 0), "tcp-request") ? 2 : 1;
    const char *verb = word(line, at);
    const char *operand = word(line, at + 1);
    if (declares_slot(line, verb, at)) {
        rule->name = hap_printf(config, "capture.%zu", (*slots)++);
        rule->format = same(word(line, 0), "capture")
                           ? hap_printf(config, "%%[req.fhdr(%s)]", word(line, 3))
                           : hap_printf(config, "%%[%s]", operand);
        rule->name = same(word(line, 0), "declare") ? NULL : rule->name;
    } else if (same(verb, "capture") && same(word(line, 0), "http-request")) {
        rule->name = hap_printf(config, "capture.%s", word(line, at + 3));
        rule->format = hap_printf(config, "%%[%s]", operand);
    } else if (after(verb, "set-var") != NULL || after(verb, "unset-var") != NULL) {
        struct list calls = hap_sample(config, verb);
        const struct call *call = calls.count == 1 ? calls.items[0] : NULL;
        if (call == NULL) {
            return;
        }
        rule->name = call_arg(call, 0);
        (void)hap_take(line, same(call->name, "unset-var") ? at : at + 1);
        rule->format = call->args.count > 1            ? "%[a-conditional-set-var]"
                       : same(call->name, "set-var")   ? hap_printf(config, "%%[%s]", operand)
                       : same(call->name, "unset-var") ? NULL
                                                       : operand;
    }
}

static void index_reads(struct config *config, const struct line *line)
{
    static const char *const fetches[][2] = {{"var(", ""}, {"capture.req.hdr(", "capture."}};
    if (!among(word(line, 0), "acl http-request http-response http-after-response tcp-request "
                              "use_backend redirect") &&
        hap_position(line, 1, "if unless") >= line->words.count) {
        return;
    }
    for (size_t i = 1; i < line->words.count * ARRAY_LEN(fetches); i++) {
        const char *const *fetch = fetches[i % ARRAY_LEN(fetches)];
        const char *text = word(line, i / ARRAY_LEN(fetches));
        for (const char *at = strstr(text, fetch[0]); at != NULL && config->draft.budget > 0;
             at = strstr(at + 1, fetch[0])) {
            const char *name = at + strlen(fetch[0]);
            if (at == text || at[-1] != '-') {
                put(config->samples,
                    hap_printf(config, "read %s%.*s", fetch[1], (int)strcspn(name, ",)"), name),
                    json_true());
            }
        }
    }
}

/* Keeps a format under the key, or "" if it has several. */
static void add_definition(struct config *config, const char *key, const char *format)
{
    const char *known = json_string_value(json_object_get(config->samples, key));
    put(config->samples, key, json_string(known == NULL || same(known, format) ? format : ""));
}

static json_t *sample_index(struct config *config)
{
    if (config->samples != NULL) {
        return config->samples;
    }
    config->samples = hap_keep(config, json_object());
    for (size_t i = 0; i < config->sections.count; i++) {
        const struct section *section = config->sections.items[i];
        size_t slots = 0;
        for (size_t j = 0; j < section->lines.count && config->draft.budget > 0; j++) {
            struct rule rule = {.line = section->lines.items[j]};
            index_reads(config, rule.line);
            parse_assignment(config, &rule, &slots);
            if (rule.name == NULL) {
                continue;
            }
            draft_map_set(config->samples, hap_printf(config, "line %p", (void *)rule.line),
                          hap_copy_rule(config, &rule));
            if (rule.format != NULL) {
                add_definition(config, hap_printf(config, "file %s", rule.name), rule.format);
                add_definition(config,
                               hap_printf(config, "%p %s", (const void *)section, rule.name),
                               rule.format);
            }
        }
    }
    return config->samples;
}

bool hap_read_assignment(struct config *config, struct rule *rule)
{
    const json_t *index = sample_index(config);
    const struct rule *found = hap_find(index, hap_printf(config, "line %p", (void *)rule->line));
    if (found == NULL ||
        json_object_get(index, hap_printf(config, "read %s", found->name)) == NULL) {
        return false;
    }
    rule->action = SET_VARIABLE;
    rule->name = found->name;
    rule->format = rule->line->variable ? "%[an-unset-environment-variable]" : found->format;
    return true;
}

const char *hap_definition(struct config *config, const struct section *section, const char *name)
{
    const json_t *index = sample_index(config);
    const json_t *format =
        json_object_get(index, hap_printf(config, "%p %s", (const void *)section, name));
    format = format != NULL ? format : json_object_get(index, hap_printf(config, "file %s", name));
    return json_string_length(format) > 0 ? hap_printf(config, "%s", text_of(format)) : NULL;
}

const char *hap_networks_key(struct config *config, const json_t *list)
{
    json_t *index = sample_index(config);
    size_t size = json_dumpb(list, NULL, 0, JSON_COMPACT);
    char *text = hap_new(config, size + 1);
    (void)json_dumpb(list, text, size, JSON_COMPACT);
    if (json_object_get(index, text) == NULL) {
        put(index, text, json_sprintf("%zu", json_object_size(index)));
    }
    return text_of(json_object_get(index, text));
}
