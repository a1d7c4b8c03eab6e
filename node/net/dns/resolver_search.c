/*
 * Reads search, domain, ndots and no-tld-query with the precedence of glibc, and orders the
 * candidates of a name as res_search does.
 */
#include "node/net/dns/resolver_int.h"

#include "node/base/mem.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { NDOTS_MAX = 15, NAME_LEN_MAX = 253 };

static const char blanks[] = " \t\r\n";

/* Returns the length of the next word, after moving *text to it. 0: there is none. */
static size_t next_word(const char **text)
{
    *text += strspn(*text, blanks);
    return **text == '#' || **text == ';' ? 0 : strcspn(*text, blanks);
}

static bool is_word(const char *text, size_t len, const char *word)
{
    return len == strlen(word) && memcmp(text, word, len) == 0;
}

static void set_domains(struct dns_search *search, const char *text, size_t most)
{
    dns_search_deinit(search);
    for (size_t len = 0; search->count < most && (len = next_word(&text)) > 0; text += len) {
        size_t start = text[0] == '.';
        size_t end = len - (len > start && text[len - 1] == '.');
        search->domains[search->count++] = mem_strndup(text + start, end - start);
    }
}

static void set_options(struct dns_search *search, const char *text)
{
    static const char ndots[] = "ndots:";
    for (size_t len = 0; (len = next_word(&text)) > 0; text += len) {
        if (strncmp(text, ndots, strlen(ndots)) == 0) {
            unsigned long value = strtoul(text + strlen(ndots), NULL, 10);
            search->ndots = (unsigned)MIN(value, (unsigned long)NDOTS_MAX);
        }
        search->no_tld_query |= is_word(text, len, "no-tld-query");
    }
}

static void read_line(struct dns_search *search, const char *line)
{
    size_t len = next_word(&line);
    const char *rest = line + len;
    if (next_word(&rest) == 0) {
        return;
    }
    if (is_word(line, len, "search")) {
        set_domains(search, rest, DNS_SEARCH_DOMAINS_MAX);
    } else if (is_word(line, len, "domain")) {
        set_domains(search, rest, 1);
    } else if (is_word(line, len, "options")) {
        set_options(search, rest);
    }
}

void dns_search_read(struct dns_search *search, FILE *resolv_conf)
{
    dns_search_deinit(search);
    *search = (struct dns_search){.ndots = 1};
    char *line = NULL;
    size_t size = 0;
    while (resolv_conf != NULL && getline(&line, &size, resolv_conf) > 0) {
        read_line(search, line);
    }
    free(line);
    const char *domains = getenv("LOCALDOMAIN");
    const char *options = getenv("RES_OPTIONS");
    char host[HOST_NAME_MAX + 1] = "";
    if (domains != NULL) {
        set_domains(search, domains, DNS_SEARCH_DOMAINS_MAX);
    } else if (search->count == 0 && gethostname(host, sizeof(host)) == 0) {
        set_domains(search, strchrnul(host, '.'), 1);
    }
    if (options != NULL) {
        set_options(search, options);
    }
}

void dns_search_deinit(struct dns_search *search)
{
    while (search->count > 0) {
        mem_free(search->domains[--search->count]);
    }
}

static void add_as_is(struct dns_candidates *candidates, const char *name, bool is_absolute)
{
    if (candidates->as_is == SIZE_MAX) {
        candidates->as_is = candidates->count;
        candidates->names[candidates->count++] = mem_printf("%s%s", name, is_absolute ? "" : ".");
    }
}

void dns_search_expand(const struct dns_search *search, const char *name,
                       struct dns_candidates *ret_candidates)
{
    struct dns_candidates *candidates = ret_candidates;
    *candidates = (struct dns_candidates){.as_is = SIZE_MAX};
    size_t len = strlen(name);
    size_t dots = 0;
    for (size_t i = 0; i < len; i++) {
        dots += name[i] == '.';
    }
    bool is_absolute = len > 0 && name[len - 1] == '.';
    if (is_absolute || dots >= search->ndots) {
        add_as_is(candidates, name, is_absolute);
    }
    for (size_t i = 0; i < search->count && !is_absolute; i++) {
        const char *domain = search->domains[i];
        if (domain[0] == '\0') {
            add_as_is(candidates, name, false);
        } else if (len + 1 + strlen(domain) <= NAME_LEN_MAX) {
            candidates->names[candidates->count++] = mem_printf("%s.%s.", name, domain);
        }
    }
    if (dots > 0 || !search->no_tld_query || candidates->count == 0) {
        add_as_is(candidates, name, is_absolute);
    }
}

void dns_candidates_deinit(struct dns_candidates *candidates)
{
    while (candidates->count > 0) {
        mem_free(candidates->names[--candidates->count]);
    }
}
