/*
 * Templates: one pass over the text, then parts that point into one copy of it; see template.h.
 */
#include "node/base/template.h"

#include "node/base/ascii.h"
#include "node/base/mem.h"

#include <string.h>

enum {
    IN_REQUEST = 1 << TEMPLATE_IN_REQUEST | 1 << TEMPLATE_IN_URL | 1 << TEMPLATE_IN_MATCH,
    IN_RESPONSE_EDIT = 1 << TEMPLATE_IN_RESPONSE | 1 << TEMPLATE_IN_RESPONSE_REPLACE,
    IN_RESPONSE = IN_RESPONSE_EDIT | 1 << TEMPLATE_IN_LOCATION,
    IN_ALL = IN_REQUEST | IN_RESPONSE | 1 << TEMPLATE_IN_ID,
};

static const struct variable {
    const char *name; /* with a dot at its end: a header's name follows */
    enum template_var var;
    unsigned places;
} variables[] = {
    {"client.address", TEMPLATE_CLIENT_ADDRESS, IN_ALL},
    {"client.port", TEMPLATE_CLIENT_PORT, IN_ALL},
    {"host", TEMPLATE_HOST, IN_ALL},
    {"path", TEMPLATE_PATH, IN_ALL},
    {"query", TEMPLATE_QUERY, IN_ALL},
    {"method", TEMPLATE_METHOD, IN_ALL},
    {"request.id", TEMPLATE_REQUEST_ID, IN_REQUEST | IN_RESPONSE},
    {"request.target", TEMPLATE_REQUEST_TARGET, IN_REQUEST | IN_RESPONSE},
    {"trace.id", TEMPLATE_TRACE_ID, IN_REQUEST | IN_RESPONSE},
    {"route", TEMPLATE_ROUTE, IN_REQUEST | IN_RESPONSE},
    {"namespace", TEMPLATE_NAMESPACE, IN_REQUEST | IN_RESPONSE},
    {"backend", TEMPLATE_BACKEND, IN_REQUEST | IN_RESPONSE},
    {"endpoint", TEMPLATE_ENDPOINT, IN_RESPONSE},
    {"node", TEMPLATE_NODE, IN_ALL},
    {"scheme", TEMPLATE_SCHEME, IN_ALL},
    {"listener.port", TEMPLATE_LISTENER_PORT, IN_ALL},
    {"time", TEMPLATE_TIME, IN_ALL},
    {"random", TEMPLATE_RANDOM, IN_ALL},
    {"request.header.", TEMPLATE_REQUEST_HEADER, IN_ALL},
    {"request.lastValue.", TEMPLATE_REQUEST_LAST_VALUE, IN_REQUEST | IN_RESPONSE},
    {"request.query.", TEMPLATE_REQUEST_QUERY, IN_REQUEST | IN_RESPONSE},
    {"request.cookie.", TEMPLATE_REQUEST_COOKIE, IN_REQUEST | IN_RESPONSE},
    {"forwardedFor", TEMPLATE_FORWARDED_FOR, IN_REQUEST | IN_RESPONSE},
    {"tls.serverName", TEMPLATE_SERVER_NAME, IN_REQUEST | IN_RESPONSE},
    {"match.", TEMPLATE_MATCH_GROUP, IN_REQUEST | IN_RESPONSE},
    {"response.header.", TEMPLATE_RESPONSE_HEADER, IN_RESPONSE},
    {"auth.user", TEMPLATE_AUTH_USER, IN_REQUEST | IN_RESPONSE_EDIT},
    {"auth.claim.", TEMPLATE_AUTH_CLAIM, IN_REQUEST | IN_RESPONSE_EDIT},
    {"auth.header.", TEMPLATE_AUTH_HEADER, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.subject", TEMPLATE_CERT_SUBJECT, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.issuer", TEMPLATE_CERT_ISSUER, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.cn", TEMPLATE_CERT_CN, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.serial", TEMPLATE_CERT_SERIAL, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.sha1", TEMPLATE_CERT_SHA1, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.version", TEMPLATE_CERT_VERSION, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.notBefore", TEMPLATE_CERT_NOT_BEFORE, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.notAfter", TEMPLATE_CERT_NOT_AFTER, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.der", TEMPLATE_CERT_DER, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.verify", TEMPLATE_CERT_VERIFY, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.presented.subject", TEMPLATE_CERT_PRESENTED_SUBJECT, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.presented.issuer", TEMPLATE_CERT_PRESENTED_ISSUER, IN_REQUEST | IN_RESPONSE_EDIT},
    {"cert.presented.pem", TEMPLATE_CERT_PRESENTED_PEM, IN_REQUEST | IN_RESPONSE_EDIT},
};

/* RFC 9110 5.6.2 */
static bool is_token(const char *text, size_t len)
{
    return ascii_is_token(text, len) && len <= TEMPLATE_NAME_MAX;
}

static bool names_header(enum template_var var)
{
    return var != TEMPLATE_AUTH_CLAIM && var != TEMPLATE_REQUEST_QUERY &&
           var != TEMPLATE_REQUEST_COOKIE;
}

static bool is_named(const struct variable *variable, const char *name, size_t len)
{
    size_t want = strlen(variable->name);
    bool takes_header = variable->name[want - 1] == '.';
    return takes_header ? len > want && memcmp(name, variable->name, want) == 0
                        : len == want && memcmp(name, variable->name, want) == 0;
}

static int unknown(const char *name, size_t len, enum template_place place, struct err_info *err)
{
    char list[400];
    size_t used = 0;
    /* All names do not fit in one message, so cert.* and tls.* are listed by themselves, and
     * two that mainly serve imports are left out. */
    bool has_cert = place != TEMPLATE_IN_ID && place != TEMPLATE_IN_LOCATION;
    bool of_cert = has_cert && (strncmp(name, "cert", strlen("cert")) == 0 ||
                                strncmp(name, "tls", strlen("tls")) == 0);
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        size_t name_len = strlen(variables[i].name);
        bool is_tls = variables[i].var >= TEMPLATE_CERT_SUBJECT ||
                      (has_cert && variables[i].var == TEMPLATE_SERVER_NAME);
        if (is_tls != of_cert || variables[i].var == TEMPLATE_MATCH_GROUP ||
            variables[i].var == TEMPLATE_REQUEST_LAST_VALUE ||
            (variables[i].places & 1U << place) == 0 || used + name_len + 8 > sizeof(list)) {
            continue;
        }
        if (used != 0) {
            list[used++] = ',';
            list[used++] = ' ';
        }
        memcpy(list + used, variables[i].name, name_len);
        used += name_len;
        if (variables[i].name[name_len - 1] == '.') {
            memcpy(list + used, "NAME", 4);
            used += 4;
        }
    }
    list[used] = '\0';
    return err_set(err, RC_NOT_FOUND, "%%{%.*s} is not a variable here; accepted: %s%s",
                   (int)MIN(len, (size_t)60), name, list,
                   of_cert || !has_cert ? "" : ", cert.*, tls.*");
}

/* Sets the part's form if the text ends with its suffix. Returns the length of that suffix. */
static size_t take_form(const char *text, size_t len, struct template_part *part)
{
    static const struct {
        const char *suffix;
        enum template_var var;
        enum template_form form;
    } forms[] = {
        {":last", TEMPLATE_REQUEST_HEADER, TEMPLATE_LAST_LINE},
        {":any", TEMPLATE_REQUEST_HEADER, TEMPLATE_ANY},
        {":withoutWww", TEMPLATE_REQUEST_HEADER, TEMPLATE_WITHOUT_WWW},
        {":nginx", TEMPLATE_REQUEST_HEADER, TEMPLATE_NGINX_HEADER},
        {":any", TEMPLATE_REQUEST_COOKIE, TEMPLATE_ANY},
        {":haproxy", TEMPLATE_REQUEST_COOKIE, TEMPLATE_HAPROXY_COOKIE},
        {":nginx", TEMPLATE_REQUEST_COOKIE, TEMPLATE_NGINX_HEADER},
        {":nginx", TEMPLATE_REQUEST_QUERY, TEMPLATE_NGINX_QUERY},
        {":seconds", TEMPLATE_TIME, TEMPLATE_SECONDS},
        {":iso8601", TEMPLATE_TIME, TEMPLATE_ISO8601},
    };
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        size_t own = strlen(forms[i].suffix);
        if (forms[i].var == part->var && len > own &&
            memcmp(text + len - own, forms[i].suffix, own) == 0) {
            part->form = (uint8_t)forms[i].form;
            return own;
        }
    }
    return 0;
}

bool template_match_group(const char *text, size_t len, size_t *ret_index, size_t *ret_group)
{
    if (len < strlen("0.1") || len > strlen("99.1") || text[len - 2] != '.' ||
        text[len - 1] < '1' || text[len - 1] > '9') {
        return false;
    }
    *ret_group = (size_t)(text[len - 1] - '0');
    *ret_index = 0;
    for (size_t i = 0; i < len - 2; i++) {
        if (text[i] < '0' || text[i] > '9') {
            return false;
        }
        *ret_index = *ret_index * 10 + (size_t)(text[i] - '0');
    }
    return true;
}

/* The variable between the braces. */
static int take_variable(const char *name, size_t len, enum template_place place,
                         struct template_part *part, struct err_info *err)
{
    *part = (struct template_part){.var = TEMPLATE_TIME};
    size_t suffix = take_form(name, len, part);
    if (suffix != 0 && len - suffix == strlen("time") && memcmp(name, "time", len - suffix) == 0 &&
        (place == TEMPLATE_IN_REQUEST || place == TEMPLATE_IN_RESPONSE ||
         place == TEMPLATE_IN_URL)) {
        return RC_OK;
    }
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        const struct variable *variable = &variables[i];
        if (!is_named(variable, name, len) || (variable->places & 1U << place) == 0) {
            continue;
        }
        size_t prefix = strlen(variable->name);
        *part = (struct template_part){.var = variable->var};
        if (len > prefix) {
            len -= place != TEMPLATE_IN_ID ? take_form(name + prefix, len - prefix, part) : 0;
            size_t index = 0;
            size_t group = 0;
            if (variable->var == TEMPLATE_MATCH_GROUP &&
                !template_match_group(name + prefix, len - prefix, &index, &group)) {
                return err_set(err, RC_INVALID,
                               "has an invalid %%{match.I.N}; expected an index into match.values "
                               "and a group from 1 to 9, such as %%{match.0.1}");
            }
            bool is_cookie = variable->var == TEMPLATE_REQUEST_COOKIE;
            if ((is_cookie || names_header(variable->var)) &&
                !is_token(name + prefix, len - prefix)) {
                return err_set(err, RC_INVALID, "\"%.*s\" is not a %s name",
                               (int)MIN(len - prefix, (size_t)60), name + prefix,
                               is_cookie ? "cookie" : "header");
            }
            part->text = name + prefix;
            part->len = len - prefix;
        }
        return RC_OK;
    }
    return unknown(name, len, place, err);
}

/* The length of the literal text at the start of `text`, which ends with NUL. */
static size_t literal_len(const char *text, enum template_place place)
{
    bool has_groups = place == TEMPLATE_IN_URL || place == TEMPLATE_IN_LOCATION ||
                      place == TEMPLATE_IN_RESPONSE_REPLACE;
    const char *stops = has_groups ? "%$" : "%";
    size_t len = strcspn(text, stops);
    while (place == TEMPLATE_IN_LOCATION && text[len] == '%' && text[len + 1] != '{') {
        len += 1 + strcspn(text + len + 1, stops);
    }
    return len;
}

/* The part at text[*pos], which is before the end; parts may be NULL to look only. */
static int take_part(const char *text, size_t len, size_t *pos, enum template_place place,
                     struct template_part *part, struct err_info *err)
{
    const char *at = text + *pos;
    size_t run = literal_len(at, place);
    if (run != 0) {
        *part = (struct template_part){.text = at, .len = run};
        *pos += run;
        return RC_OK;
    }
    if (at[1] == at[0]) {
        *part = (struct template_part){.text = at, .len = 1};
        *pos += 2;
        return RC_OK;
    }
    if (at[0] == '$') {
        if (at[1] < '1' || at[1] > '9') {
            return err_set(err, RC_INVALID, "has a $ that is not one of $1 to $9 or $$");
        }
        *part = (struct template_part){.var = TEMPLATE_GROUP, .len = (size_t)(at[1] - '0')};
        *pos += 2;
        return RC_OK;
    }
    const char *end = at[1] == '{' ? memchr(at, '}', len - *pos) : NULL;
    if (end == NULL) {
        return err_set(err, RC_INVALID,
                       "has a %% at byte %zu that does not start a variable such as %%{host}; "
                       "write %s for the character itself",
                       *pos + 1, place == TEMPLATE_IN_LOCATION ? "%25" : "%%");
    }
    *pos += (size_t)(end - at) + 1;
    return take_variable(at + 2, (size_t)(end - at) - 2, place, part, err);
}

int template_new(const char *text, enum template_place place, struct template **ret_template,
                 struct err_info *err)
{
    size_t len = strlen(text);
    if (len > TEMPLATE_TEXT_MAX) {
        return err_set(err, RC_TOO_BIG, "is %zu bytes long; at most %d are accepted", len,
                       TEMPLATE_TEXT_MAX);
    }
    struct template *template = mem_new(sizeof(*template));
    template->store = mem_strdup(text);
    template->parts = mem_array(TEMPLATE_PARTS_MAX, sizeof(*template->parts));
    int rc = RC_OK;
    for (size_t pos = 0; pos < len && rc == RC_OK;) {
        if (template->count == TEMPLATE_PARTS_MAX) {
            rc = err_set(err, RC_TOO_BIG, "has more than %d variables and texts between them",
                         TEMPLATE_PARTS_MAX);
            break;
        }
        struct template_part *part = &template->parts[template->count];
        rc = take_part(template->store, len, &pos, place, part, err);
        if (rc == RC_OK && part->form == TEMPLATE_ANY &&
            (place != TEMPLATE_IN_MATCH || template->count > 0 || pos < len)) {
            rc = err_set(err, RC_INVALID,
                         "has a variable with :any, which must be the whole name in match.values");
        } else if (rc == RC_OK && part->form == TEMPLATE_WITHOUT_WWW &&
                   place == TEMPLATE_IN_MATCH) {
            rc = err_set(err, RC_INVALID, "has :withoutWww, which a condition cannot use");
        }
        template->count++;
        template->has_vars = template->has_vars || part->var != TEMPLATE_LITERAL;
    }
    if (rc != RC_OK) {
        template_free(template);
        return rc;
    }
    for (size_t i = 0; i < template->count; i++) {
        const struct template_part *part = &template->parts[i];
        if (part->var != TEMPLATE_LITERAL && part->text != NULL) {
            char *name = template->store + (part->text - template->store);
            name[part->len] = '\0'; /* replaces the suffix or closing brace */
            ascii_lower(name, names_header(part->var) ? part->len : 0);
        }
    }
    template->parts =
        mem_grow(template->parts, MAX(template->count, (size_t)1), sizeof(*template->parts));
    *ret_template = template;
    return RC_OK;
}

struct template *template_literal(const char *text)
{
    struct template *template = mem_new(sizeof(*template));
    template->store = mem_strdup(text);
    const struct template_part part = {
        .var = TEMPLATE_LITERAL, .text = template->store, .len = strlen(text)};
    template->parts = mem_dup(&part, sizeof(part));
    template->count = 1;
    return template;
}

void template_free(struct template *template)
{
    if (template != NULL) {
        mem_free(template->parts);
        mem_wipe(template->store, strlen(template->store)); /* a literal may be a secret */
        mem_free(template->store);
        mem_free(template);
    }
}

int template_check(const char *text, enum template_place place, struct err_info *err)
{
    struct template *template = NULL;
    int rc = template_new(text, place, &template, err);
    if (rc == RC_OK) {
        template_free(template);
    }
    return rc;
}

uint64_t template_variables(const char *text)
{
    size_t len = text != NULL ? strlen(text) : 0;
    struct template_part part = {0};
    uint64_t found = 0;
    for (size_t pos = 0;
         pos < len && take_part(text, len, &pos, TEMPLATE_IN_RESPONSE, &part, NULL) == RC_OK;) {
        found |= part.var != TEMPLATE_LITERAL ? TEMPLATE_BIT(part.var) : 0;
    }
    return found;
}

/* A control byte in a header ends it or worse (RFC 9110 5.5). */
static void put_clean(struct buf *out, const char *bytes, size_t len)
{
    char *room = len != 0 ? buf_reserve(out, len) : NULL;
    if (room == NULL) {
        return; /* out->full tells */
    }
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)bytes[i];
        room[i] = (c < 0x20 && c != '\t') || c == 0x7f ? ' ' : bytes[i];
    }
    buf_grow(out, len);
}

void template_render(const struct template *template, template_source_fn *source, void *ctx,
                     struct buf *out)
{
    for (size_t i = 0; i < template->count; i++) {
        const struct template_part *part = &template->parts[i];
        if (part->var == TEMPLATE_LITERAL) {
            put_clean(out, part->text, part->len);
        } else {
            struct template_value value = source(ctx, part);
            put_clean(out, value.at, value.len);
        }
    }
}

bool template_is_location(const char *text)
{
    struct err_info err;
    return strstr(text, "%{") != NULL && template_check(text, TEMPLATE_IN_LOCATION, &err) == RC_OK;
}
