/*
 * Output filtering; see the header.
 */
#include "admin/cli/terminal.h"

#include "node/base/buf.h"
#include "node/base/mem.h"
#include "proto/codec/utf8.h"

#include <poll.h>
#include <string.h>

enum { CHAR_BYTES_MAX = 4 };

struct filter {
    FILE *target;
    struct buf pending; /* between writes: the start of a character that stdio has split */
};

static bool may_be_incomplete(const char *text, size_t len)
{
    return len < CHAR_BYTES_MAX && (unsigned char)text[len - 1] >= 0x80;
}

static bool drain(struct filter *filter, bool is_last)
{
    const char *text = filter->pending.data;
    size_t len = filter->pending.len;
    size_t written = 0;
    size_t at = 0;
    while (at < len) {
        size_t step = utf8_char_len(text + at, len - at);
        if (step == 0 && !is_last && may_be_incomplete(text + at, len - at)) {
            break;
        }
        uint32_t code = step != 0 ? utf8_decode(text + at, step) : (unsigned char)text[at];
        size_t next = at + MAX(step, (size_t)1);
        if (step == 0 || (utf8_is_control(code) && code != '\n' && code != '\t')) {
            (void)fwrite(text + written, 1, at - written, filter->target); /* see ferror below */
            (void)fprintf(filter->target, step != 0 ? "\\u%04X" : "\\x%02X", (unsigned)code);
            written = next;
        }
        at = next;
    }
    if (at > 0) {
        (void)fwrite(text + written, 1, at - written, filter->target);
        buf_drop(&filter->pending, at);
    }
    return fflush(filter->target) == 0 && ferror(filter->target) == 0;
}

static ssize_t filter_write(void *cookie, const char *bytes, size_t len)
{
    struct filter *filter = cookie;
    return buf_put(&filter->pending, bytes, len) == 0 && drain(filter, false) ? (ssize_t)len : 0;
}

static int filter_close(void *cookie)
{
    struct filter *filter = cookie;
    bool good = drain(filter, true);
    buf_deinit(&filter->pending);
    mem_free(filter);
    return good ? 0 : EOF;
}

FILE *terminal_filter(FILE *target, int buffering)
{
    struct filter *filter = mem_new(sizeof(*filter));
    filter->target = target;
    buf_init(&filter->pending, SIZE_MAX / 4);
    FILE *stream = fopencookie(
        filter, "w", (cookie_io_functions_t){.write = filter_write, .close = filter_close});
    ASSERT(stream != NULL); /* fails only without memory */
    (void)setvbuf(stream, NULL, buffering, 0);
    return stream;
}

bool terminal_reader_left(FILE *stream)
{
    struct pollfd output = {.fd = fileno(stream)};
    return poll(&output, 1, 0) == 1 && (output.revents & (POLLERR | POLLHUP)) != 0;
}

static void flatten_string(json_t *value)
{
    struct buf line;
    buf_init(&line, 2 * json_string_length(value));
    for (const char *at = json_string_value(value); *at != '\0'; at++) {
        if (*at == '\n' || *at == '\t') {
            (void)buf_puts(&line, *at == '\n' ? "\\n" : "\\t");
        } else {
            (void)buf_putc(&line, *at);
        }
    }
    (void)json_string_set(value, line.data);
    buf_deinit(&line);
}

void terminal_flatten(json_t *value)
{
    if (json_is_string(value) && strpbrk(json_string_value(value), "\n\t") != NULL) {
        flatten_string(value);
    }
    for (size_t i = 0; i < json_array_size(value); i++) {
        terminal_flatten(json_array_get(value, i));
    }
    const char *key = NULL;
    json_t *member = NULL;
    json_object_foreach(value, key, member)
    {
        /* An annotation may have one of these names, but its value is a string. */
        if (json_is_string(member) || (strcmp(key, "spec") != 0 && strcmp(key, "diff") != 0)) {
            terminal_flatten(member);
        }
    }
}
