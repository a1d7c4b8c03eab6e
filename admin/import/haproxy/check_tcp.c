/*
 * Translates the tcp-check rules, and HAProxy's checks of particular protocols, into steps.
 */
#include "admin/import/haproxy/backend.h"

#include <stdio.h>

enum { STEPS_MAX = 16, USER_BYTES_MAX = 128 };

static void add_step(json_t *check, const char *field, const char *bytes, const char *expect)
{
    json_t *step = json_object();
    put(step, field, bytes != NULL ? json_string(bytes) : NULL);
    put(step, "expect", expect != NULL ? json_string(expect) : NULL);
    (void)json_array_append_new(hap_array(check, "steps"), step);
}

static const char *hex_of(struct config *config, const char *text)
{
    char *hex = hap_new(config, 2 * strlen(text) + 1);
    for (size_t i = 0; text[i] != '\0'; i++) {
        (void)snprintf(hex + 2 * i, 3, "%02x", (unsigned char)text[i]);
    }
    return hex;
}

static bool is_hex(const char *text)
{
    size_t len = strspn(text, "0123456789abcdefABCDEF");
    return len > 0 && len % 2 == 0 && text[len] == '\0';
}

/* The functions below return why a line is not supported, or NULL. */

static const char *read_expect(struct config *config, json_t *check, const struct line *line)
{
    struct expectation expect;
    if (!hap_read_expectation(line, &expect) || expect.negated ||
        !among(expect.kind, "string rstring binary") ||
        (same(expect.kind, "binary") && !is_hex(expect.pattern))) {
        return "only string, rstring and binary without negation are supported";
    }
    const char *pattern = expect.pattern;
    if (same(expect.kind, "string")) {
        pattern = hap_literal_pattern(config, pattern);
    } else if (same(expect.kind, "binary")) {
        char *escaped = hap_new(config, 2 * strlen(pattern) + 1);
        for (size_t i = 0; pattern[i] != '\0'; i += 2) {
            (void)snprintf(escaped + 2 * i, 5, "\\x%.2s", pattern + i);
        }
        pattern = escaped;
    }
    const json_t *steps = json_object_get(check, "steps");
    json_t *last = json_array_get(steps, json_array_size(steps) - 1);
    if (last != NULL && !has_member(last, "expect")) {
        put(last, "expect", json_string(pattern));
    } else {
        add_step(check, "send", NULL, pattern);
    }
    return NULL;
}

static const char *read_rule(struct config *config, struct probe *probe, const struct line *line)
{
    const char *verb = word(line, 1);
    const char *bytes = same(verb, "connect") ? "" : hap_take(line, 2);
    if (line->variable) {
        return "it uses an unset environment variable";
    }
    if (same(verb, "connect")) {
        bool is_first = probe->connect == NULL && !has_member(probe->check, "steps");
        probe->connect = line;
        return is_first ? NULL : "a check can open one connection";
    }
    if (same(verb, "expect") || same(verb, "comment")) {
        return *verb == 'e' ? read_expect(config, probe->check, line) : NULL;
    }
    bool is_text = same(verb, "send") || (same(verb, "send-lf") && strchr(bytes, '%') == NULL);
    if (line->words.count != (same(word(line, 3), "comment") ? 5U : 3U) || *bytes == '\0' ||
        (!is_text && !(same(verb, "send-binary") && is_hex(bytes)))) {
        return "this rule is not supported";
    }
    (void)hap_take_option(line, 3, "comment");
    if (strcasestr(bytes, "AUTH ") != NULL) {
        NOTE(config, line, "everyone who can read the Backend sees this password");
    }
    add_step(probe->check, is_text ? "send" : "sendHex", bytes, NULL);
    return NULL;
}

static bool read_rules(struct config *config, const struct section *section, struct probe *probe)
{
    while (section != NULL && hap_find(section->settings, "tcp-check") == NULL) {
        section = section->defaults;
    }
    bool is_complete = true;
    for (size_t i = 0; section != NULL && i < section->lines.count && hap_spend(config, 8); i++) {
        struct line *line = section->lines.items[i];
        if (same(word(line, 0), "tcp-check")) {
            line->used = true;
            const char *error = read_rule(config, probe, line);
            if (error == NULL &&
                json_array_size(json_object_get(probe->check, "steps")) > STEPS_MAX) {
                error = "a check can have 16 steps";
            }
            is_complete = is_complete && (error == NULL || hap_refuse_probe(config, line, error));
        }
    }
    return is_complete;
}

/* ---- protocols ---- */

/* Reads the greeting. With a user, it logs in without a password and quits. */
static bool put_mysql(struct config *config, json_t *check, const struct line *option)
{
    const char *user = hex_of(config, word(option, 3));
    bool is_old = same(word(option, 4), "pre-41");
    add_step(check, "send", NULL, "(?s)^...\\x00[^\\xff]");
    if (option->words.count == 2) {
        return true;
    }
    const char *login = is_old ? hap_printf(config, "0080000001%s0000", user)
                               : hap_printf(config, "008200000080000121%046d%s0000", 0, user);
    add_step(check, "sendHex",
             hap_printf(config, "%02zx000001%s0100000001", strlen(login) / 2, login),
             "(?s)^...\\x02[^\\xff]");
    return option->words.count == 4 ||
           (option->words.count == 5 && (is_old || same(word(option, 4), "post-41")));
}

/* Any authentication request is a good response to a startup message. */
static bool put_pgsql(struct config *config, json_t *check, const struct line *option)
{
    const char *startup = hap_printf(config, "00030000%s00%s0000", hex_of(config, "user"),
                                     hex_of(config, word(option, 3)));
    add_step(check, "sendHex", hap_printf(config, "%08zx%s", 4 + strlen(startup) / 2, startup),
             "(?s)^R\\x00{3}.\\x00{3}[\\x00\\x02-\\x07\\x09\\x0a]");
    return option->words.count == 4;
}

static bool put_smtp(struct config *config, json_t *check, const struct line *option)
{
    static const char positive[] = "^(?:2\\d\\d-.*\\n)*2\\d\\d[ \\r]";
    bool has_name = option->words.count == 4;
    add_step(check, "send", NULL, positive);
    add_step(check, "send",
             hap_printf(config, "%s %s\r\n", has_name ? word(option, 2) : "HELO",
                        has_name ? word(option, 3) : "localhost"),
             positive);
    add_step(check, "send", "QUIT\r\n", positive);
    return option->words.count == 2 || (has_name && among(word(option, 2), "HELO EHLO"));
}

/* An SSL 3.0 ClientHello with two cipher suites. A handshake record or an alert passes. */
static void put_ssl_hello(struct config *config, json_t *check)
{
    add_step(check, "sendHex",
             hap_printf(config, "160300002f0100002b0300%064d000004002f00350100", 0),
             "(?s)^[\\x15\\x16]....");
}

bool hap_read_tcp_probe(struct config *config, const struct section *backend,
                        const struct line *option, struct probe *probe)
{
    const char *type = word(option, 1);
    bool has_user = same(word(option, 2), "user") && strlen(word(option, 3)) <= USER_BYTES_MAX;
    bool is_valid = option->words.count == 2;
    if (same(type, "tcp-check")) {
        if (!read_rules(config, backend, probe)) {
            return false;
        }
    } else if (same(type, "redis-check")) {
        add_step(probe->check, "send", "*1\r\n$4\r\nPING\r\n", "\\+PONG\\r\\n");
    } else if (same(type, "ldap-check")) { /* an anonymous bind with the result `success` */
        add_step(probe->check, "sendHex", "300c020101600702010304008000",
                 "(?s)^\\x30.{1,5}\\x02\\x01\\x01\\x61.{1,5}?\\x0a\\x01\\x00");
    } else if (same(type, "ssl-hello-chk")) {
        put_ssl_hello(config, probe->check);
    } else if (same(type, "smtpchk")) {
        is_valid = put_smtp(config, probe->check, option);
    } else if (same(type, "mysql-check")) {
        is_valid = (is_valid || has_user) && put_mysql(config, probe->check, option);
    } else if (same(type, "pgsql-check")) {
        is_valid = has_user && put_pgsql(config, probe->check, option);
    } else {
        (void)hap_take_all(hap_setting(backend, "external-check command"));
        (void)hap_take_all(hap_setting(backend, "external-check path"));
        return hap_refuse_probe(config, option, "Skein has no such check");
    }
    return (is_valid && !option->variable) ||
           hap_refuse_probe(config, option, "these arguments are not supported");
}
