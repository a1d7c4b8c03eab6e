/*
 * Gives a Backend the name servers and times of the resolvers section that its servers use.
 */
#include "admin/import/haproxy/backend.h"

#include "node/base/cidr.h"
#include "node/base/socket_path.h"
#include "proto/validate/acme_dns.h"

enum { NAMESERVERS_MAX = 8, HOLD_MS_DEFAULT = 30000, INTERVAL_MS_MIN = 1000 };

bool hap_has_name(const struct server *server)
{
    struct addr addr;
    return server->host != NULL && *server->host != '[' && socket_path_of(server->host) == NULL &&
           addr_parse_ip(server->host, strlen(server->host), &addr) != RC_OK;
}

/* Returns the address of a nameserver line, or NULL. Its last colon always starts the port. */
static const char *address_of(struct config *config, const struct line *line)
{
    const char *text = word(line, 2);
    const char *sign = strchr(text, '@');
    text = sign != NULL ? sign + 1 : text;
    const char *port = strrchr(text, ':');
    if (after(text, "localhost:") != NULL) {
        text = hap_printf(config, "127.0.0.1%s", port);
    } else if (port != strchr(text, ':') && *text != '[') {
        text = hap_printf(config, "[%.*s]%s", (int)(port - text), text, port);
    }
    struct addr addr;
    return nameserver_parse(text, &addr) ? text : NULL;
}

static long time_of(struct config *config, const struct section *section, const char *key,
                    long otherwise)
{
    json_t *time = hap_keep(config, hap_timeout(config, section, key));
    return time != NULL ? import_milliseconds(time) : otherwise;
}

/* Returns the Backend's fields, or NULL after reporting why it has none. */
static json_t *read_section(struct config *config, struct section *section)
{
    static const char *const holds[] = {"hold nx", "hold timeout", "hold refused", "hold other"};
    json_t *fields = hap_keep(config, json_object());
    section->used = true;
    for (size_t i = 0; i < section->lines.count && hap_spend(config, 64); i++) {
        struct line *line = section->lines.items[i];
        if (!same(word(line, 0), "nameserver")) {
            continue;
        }
        line->used = true;
        const char *address = address_of(config, line);
        if (address == NULL) {
            REPORT(config, line, IMPORT_DNS,
                   "nameserver %s: write an IP address and a port instead of %s", word(line, 1),
                   word(line, 2));
            return NULL;
        }
        if (json_array_size(hap_array(fields, "nameservers")) == NAMESERVERS_MAX) {
            REPORT(config, line, IMPORT_DNS, "only the first %d name servers are used",
                   NAMESERVERS_MAX);
        } else {
            (void)json_array_append_new(hap_array(fields, "nameservers"), json_string(address));
        }
    }
    const struct line *system = hap_setting(section, "parse-resolv-conf");
    if (system != NULL && has_member(fields, "nameservers")) {
        REPORT(config, system, IMPORT_DNS,
               "a Backend uses either its own name servers or those of /etc/resolv.conf; replace "
               "parse-resolv-conf with nameserver lines, or remove those");
        return NULL;
    }
    long hold = 0;
    for (size_t i = 0; i < ARRAY_LEN(holds); i++) {
        hold = MAX(hold, time_of(config, section, holds[i], HOLD_MS_DEFAULT));
    }
    long interval = MAX(time_of(config, section, "timeout resolve", 0), (long)INTERVAL_MS_MIN);
    put(fields, "resolveInterval", import_duration(MIN(interval, (long)IMPORT_DAY_MS)));
    put(fields, "resolveHold", import_duration(hold));
    return fields;
}

static json_t *fields_of(struct config *config, const char *name)
{
    struct section *section = *name != '\0' ? hap_section(config, "resolvers", name) : NULL;
    if (section != NULL) {
        return read_section(config, section);
    }
    /* HAProxy makes the section "default" from /etc/resolv.conf. */
    return *name == '\0' || same(name, "default") ? hap_keep(config, json_object()) : NULL;
}

void hap_put_resolvers(struct config *config, json_t *spec, const struct list *servers)
{
    json_t *shared = NULL;
    for (size_t i = 0; i < servers->count && hap_spend(config, 64); i++) {
        const struct server *server = servers->items[i];
        if (!hap_has_name(server)) {
            continue;
        }
        json_t *fields = fields_of(config, server_option(server, "resolvers"));
        if (shared == NULL) {
            shared = fields;
        }
        if (fields == NULL || !draft_same_fields(&config->draft, fields, shared, "nameservers")) {
            REPORT(config, server->line, IMPORT_DNS,
                   "its resolvers %s, so the nodes use /etc/resolv.conf",
                   fields == NULL ? "are missing or not translated"
                                  : "differ from the first server's");
            return;
        }
    }
    (void)json_object_update(spec, shared);
}
