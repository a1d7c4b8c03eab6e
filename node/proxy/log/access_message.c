/*
 * Wraps an access log line in a syslog message (RFC 3164), or in the journal's native protocol
 * with one journal field for each field of the JSON format.
 */
#include "node/proxy/log/access_log.h"

#include <ctype.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    SEVERITY_INFO = 6,
    JOURNAL_NAME_MAX = 64,
    LINE_BYTES_MAX = 1 << 17,
};

static void put_line(struct buf *out, const struct access_record *record,
                     struct access_style *style)
{
    size_t before = out->len;
    access_format(out, record, (const char *)(record + 1), style);
    out->len -= out->len > before; /* the newline */
}

static void put_syslog(struct buf *out, const struct log_target *target,
                       const struct access_record *record, struct access_style *style)
{
    time_t seconds = (time_t)(record->wall_ms / 1000);
    struct tm local = {0};
    char stamp[32];
    (void)localtime_r(&seconds, &local);
    (void)strftime(stamp, sizeof(stamp), "%b %e %H:%M:%S", &local); /* the C locale */
    /* A local receiver adds the host name itself, and would take ours for the tag. */
    bool is_remote = target->port != 0;
    (void)buf_printf(out, "<%u>%s %s%s%s[%d]: ", target->facility * 8 + SEVERITY_INFO, stamp,
                     is_remote ? style->node : "", is_remote ? " " : "", target->tag,
                     (int)getpid());
    put_line(out, record, style);
}

/* "SKEIN_TLS" and "serverName" give "SKEIN_TLS_SERVER_NAME". Long names are truncated. `key` is a
 * JSON string; returns its end. */
static const char *join_name(const char *prefix, const char *key, char name[JOURNAL_NAME_MAX + 1])
{
    size_t len = strlen(prefix);
    memcpy(name, prefix, len);
    const char *at = key + 1;
    for (; *at != '"'; at += *at == '\\' ? 2 : 1) {
        unsigned char byte = (unsigned char)*at;
        if (len + 2 > JOURNAL_NAME_MAX) {
            continue;
        }
        if (at == key + 1 || (isupper(byte) && islower((unsigned char)at[-1]))) {
            name[len++] = '_';
        }
        name[len++] = (char)(isalnum(byte) ? toupper(byte) : '_');
    }
    name[len] = '\0';
    return at + 1;
}

/* Control characters keep their \uXXXX form, so a value cannot end its line. */
static const char *put_unquoted(struct buf *out, const char *string)
{
    const char *at = string + 1;
    for (; *at != '"'; at++) {
        at += at[0] == '\\' && at[1] != 'u';
        (void)buf_putc(out, *at);
    }
    return at + 1;
}

/* Writes one journal field for each member of a JSON object from access_format, which has no arrays
 * and no whitespace. Returns the end of the object. */
static const char *put_journal_fields(struct buf *out, const char *prefix, const char *at)
{
    while (*at != '}') {
        char name[JOURNAL_NAME_MAX + 1];
        at = join_name(prefix, at + 1, name) + 1;
        if (*at == '{') {
            at = put_journal_fields(out, name, at);
            continue;
        }
        (void)buf_printf(out, "%s=", name);
        if (*at == '"') {
            at = put_unquoted(out, at);
        } else {
            size_t len = strcspn(at, ",}");
            (void)buf_put(out, at, len);
            at += len;
        }
        (void)buf_putc(out, '\n');
    }
    return at + 1;
}

static void put_journal(struct buf *out, const struct log_target *target,
                        const struct access_record *record, struct access_style *style)
{
    (void)buf_printf(out, "PRIORITY=%d\nSYSLOG_FACILITY=%u\nSYSLOG_IDENTIFIER=%s\nMESSAGE=",
                     SEVERITY_INFO, target->facility, target->tag);
    put_line(out, record, style);
    (void)buf_putc(out, '\n');
    struct access_style as_json = *style;
    as_json.combined = false;
    struct buf line;
    buf_init(&line, LINE_BYTES_MAX);
    put_line(&line, record, &as_json);
    (void)put_journal_fields(out, "SKEIN", line.data);
    buf_deinit(&line);
}

void access_message(struct buf *out, const struct log_target *target,
                    const struct access_record *record, struct access_style *style)
{
    if (target->is_journal) {
        put_journal(out, target, record, style);
    } else {
        put_syslog(out, target, record, style);
    }
}
