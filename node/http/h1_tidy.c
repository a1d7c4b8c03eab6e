/*
 * Repairs response heads; see the header. By default it accepts what nginx, HAProxy and Caddy all
 * accept, which tests/process/http/test_untidy_responses.py checks.
 */
#include "node/http/h1_tidy.h"

#include "node/base/ascii.h"
#include "node/http/h1_int.h"

enum {
    LEADING_BYTES_MAX = 8, /* of white space before the status line */
    OPTIONS_MAX = 32,      /* in Connection, as in the strict parser */
    VERSION_BYTES = 8,     /* "HTTP/1.1" */
};

struct tidy_text {
    const char *at;
    size_t len;
};

struct head_repair {
    struct buf *out;
    enum h1_fault fatal;   /* has no repair */
    enum h1_fault lenient; /* has a repair that the Backend must allow */
    uint64_t length;
    size_t options;
    bool has_length;
    bool has_invalid_length;
    bool has_host;
    bool is_chunked;
    bool is_ambiguous;
};

static bool is_white(char byte)
{
    return ascii_is_blank(byte) || byte == '\r' || byte == '\n';
}

static struct tidy_text skip(struct tidy_text text, size_t count)
{
    return (struct tidy_text){text.at + count, text.len - count};
}

static struct tidy_text trim(struct tidy_text text)
{
    while (text.len != 0 && is_white(text.at[0])) {
        text = skip(text, 1);
    }
    while (text.len != 0 && is_white(text.at[text.len - 1])) {
        text.len--;
    }
    return text;
}

/* Control bytes are percent-encoded. Spaces could turn one user name into another. */
static void put_value(struct head_repair *repair, struct tidy_text value)
{
    while (value.len != 0) {
        unsigned char byte = (unsigned char)value.at[0];
        value = skip(value, 1);
        if (byte == '\r' || byte == '\n') {
            (void)buf_putc(repair->out, ' ');
            value = trim(value);
        } else if ((byte < ' ' && byte != '\t') || byte == 0x7f) {
            (void)buf_printf(repair->out, "%%%02X", byte);
            repair->is_ambiguous = true;
        } else {
            (void)buf_putc(repair->out, (char)byte);
        }
    }
    (void)buf_puts(repair->out, "\r\n");
}

static void put_status_line(struct head_repair *repair, struct tidy_text line)
{
    if (memchr(line.at, '\r', line.len) != NULL) {
        repair->lenient = H1_FAULT_CONTROL_BYTE;
    }
    (void)buf_puts(repair->out,
                   memcmp(line.at, "HTTP/1.1", VERSION_BYTES) < 0 ? "HTTP/1.0 " : "HTTP/1.1 ");
    struct tidy_text rest = trim(skip(line, VERSION_BYTES));
    if (rest.len > 3 && rest.at[3] == '\t') {
        (void)buf_put(repair->out, rest.at, 3);
        (void)buf_putc(repair->out, ' ');
        rest = skip(rest, 4);
    }
    put_value(repair, rest);
}

static bool next_item(struct tidy_text list, size_t *cursor, struct tidy_text *ret_item)
{
    struct h1_span span = {0};
    bool found = h1_list_next(list.at, list.len, cursor, &span);
    *ret_item = (struct tidy_text){list.at + span.off, span.len};
    return found;
}

static bool parse_length(struct tidy_text text, uint64_t *ret_length)
{
    *ret_length = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (!h1_is_class(text.at[i], H1_CLASS_DIGIT) || *ret_length >= INT64_MAX / 10) {
            return false;
        }
        *ret_length = *ret_length * 10 + (uint64_t)(text.at[i] - '0');
    }
    return text.len != 0;
}

static void note_lengths(struct head_repair *repair, struct tidy_text list)
{
    struct tidy_text item;
    for (size_t cursor = 0; next_item(list, &cursor, &item);) {
        uint64_t length = 0;
        if (item.at[0] == '+') {
            item = skip(item, 1);
            repair->lenient = H1_FAULT_LENGTH;
        }
        if (!parse_length(item, &length)) {
            repair->has_invalid_length = true;
        } else if (repair->has_length && length != repair->length) {
            repair->fatal = H1_FAULT_LENGTH;
        } else {
            repair->has_length = true;
            repair->length = length;
        }
    }
    repair->has_invalid_length |= !repair->has_length;
}

static void note_codings(struct head_repair *repair, struct tidy_text list)
{
    struct tidy_text item;
    for (size_t cursor = 0; next_item(list, &cursor, &item);) {
        bool is_chunked = ascii_equals_nocase(item.at, item.len, "chunked");
        if (is_chunked && !repair->is_chunked) {
            repair->is_chunked = true;
        } else if (is_chunked || ascii_equals_nocase(item.at, item.len, "identity")) {
            repair->lenient = H1_FAULT_CODING;
        } else {
            repair->fatal = H1_FAULT_CODING_UNKNOWN;
        }
    }
}

static void put_options(struct head_repair *repair, struct tidy_text list)
{
    struct tidy_text item;
    const char *separator = " ";
    (void)buf_puts(repair->out, "Connection:");
    for (size_t cursor = 0; next_item(list, &cursor, &item);) {
        if (h1_is_token(item.at, item.len) && ++repair->options <= OPTIONS_MAX) {
            (void)buf_printf(repair->out, "%s%.*s", separator, (int)item.len, item.at);
            separator = ",";
        }
    }
    (void)buf_puts(repair->out, "\r\n");
    repair->is_ambiguous |= repair->options > OPTIONS_MAX;
}

static void put_field(struct head_repair *repair, struct tidy_text line)
{
    if (memchr(line.at, '\n', line.len) != NULL) {
        repair->lenient = H1_FAULT_FOLD;
    } else if (memchr(line.at, '\r', line.len) != NULL || memchr(line.at, 0, line.len) != NULL) {
        repair->lenient = H1_FAULT_CONTROL_BYTE;
    }
    const char *colon = memchr(line.at, ':', line.len);
    size_t name_end = colon != NULL ? (size_t)(colon - line.at) : 0;
    if (!h1_is_token(line.at, name_end)) {
        repair->lenient = H1_FAULT_FIELD_NAME;
    }
    struct tidy_text name = trim((struct tidy_text){line.at, name_end});
    if (name.at != line.at || !h1_is_token(name.at, name.len)) {
        return;
    }
    struct tidy_text value = trim(skip(line, name_end + 1));
    enum h1_name id = h1_name_id(name.at, name.len);
    if (id == H1_CONTENT_LENGTH) {
        note_lengths(repair, value);
    } else if (id == H1_TRANSFER_ENCODING) {
        note_codings(repair, value);
    } else if (id == H1_CONNECTION) {
        put_options(repair, value);
    } else if (id != H1_HOST || !repair->has_host) {
        repair->has_host |= id == H1_HOST;
        (void)buf_printf(repair->out, "%.*s: ", (int)name.len, name.at);
        put_value(repair, value);
    }
}

static void put_framing(struct head_repair *repair)
{
    if (repair->has_invalid_length) {
        repair->lenient = H1_FAULT_LENGTH;
    }
    if (repair->is_chunked && !repair->out->full) {
        char *minor = &repair->out->data[VERSION_BYTES - 1];
        repair->is_ambiguous |= repair->has_length || *minor == '0';
        *minor = '1';
        (void)buf_puts(repair->out, "Transfer-Encoding: chunked\r\n");
    } else if (repair->has_length && repair->has_invalid_length) {
        repair->fatal = H1_FAULT_LENGTH;
    } else if (repair->has_length) {
        (void)buf_printf(repair->out, "Content-Length: %llu\r\n",
                         (unsigned long long)repair->length);
    }
    (void)buf_puts(repair->out, "\r\n");
}

/* Takes a line without its end. `rest` ends with an empty line. */
static struct tidy_text take_line(struct tidy_text *rest, bool may_fold)
{
    struct tidy_text line = {rest->at, 0};
    while (line.at[line.len] != '\n' ||
           (may_fold && line.len + 1 < rest->len && ascii_is_blank(line.at[line.len + 1]))) {
        line.len++;
    }
    *rest = skip(*rest, line.len + 1);
    if (line.len != 0 && line.at[line.len - 1] == '\r') {
        line.len--;
    }
    return line;
}

static void put_head(struct head_repair *repair, struct tidy_text rest)
{
    put_status_line(repair, take_line(&rest, false));
    for (struct tidy_text line = take_line(&rest, true); rest.len != 0;
         line = take_line(&rest, true)) {
        put_field(repair, line);
    }
    put_framing(repair);
}

/* Covers every line of a head, including the status line and the empty one. */
static unsigned line_ends_of(struct tidy_text head)
{
    unsigned ends = 0;
    for (size_t i = 1; i < head.len; i++) {
        if (head.at[i] == '\n') {
            ends |= head.at[i - 1] == '\r' ? H1_ENDS_CRLF : H1_ENDS_LF;
        }
    }
    return ends;
}

/* Another protocol fails here, without a wait for an empty line. */
static bool may_be_status_line(struct tidy_text text)
{
    static const char form[] = "HTTP/0.0 ";
    for (size_t i = 0; i < MIN(text.len, sizeof(form) - 1); i++) {
        char byte = text.at[i];
        if (byte != form[i] && !(form[i] == '0' && h1_is_class(byte, H1_CLASS_DIGIT)) &&
            !(form[i] == ' ' && byte == '\t')) {
            return false;
        }
    }
    return true;
}

/* Returns the offset after the first empty line that ends at `from` or later, or 0. */
static size_t find_end(const char *bytes, size_t from, size_t len)
{
    for (size_t i = from; i < len; i++) {
        if (bytes[i] == '\n' &&
            (bytes[i - 1] == '\n' || (bytes[i - 1] == '\r' && bytes[i - 2] == '\n'))) {
            return i + 1;
        }
    }
    return 0;
}

static int refuse_size(struct h1_head *head)
{
    head->fault = H1_FAULT_HEAD_TOO_BIG;
    return RC_TOO_BIG;
}

int h1_tidy_response(struct h1_tidy *tidy, const char *bytes, size_t len,
                     const struct h1_limits *limits, struct h1_head *head)
{
    struct head_repair repair = {.out = &tidy->text};
    size_t start = 0;
    size_t head_max = MIN(limits->head_bytes, (uint32_t)H1_HEAD_BYTES_MAX);
    buf_init(&tidy->text, head_max);
    for (; start < len && start < LEADING_BYTES_MAX && is_white(bytes[start]); start++) {
        repair.lenient = H1_FAULT_START_LINE;
    }
    if (!may_be_status_line((struct tidy_text){bytes + start, len - start})) {
        return h1_refuse(head, H1_FAULT_START_LINE);
    }
    tidy->used = find_end(bytes, MAX(tidy->searched, start + VERSION_BYTES), MIN(len, head_max));
    if (tidy->used == 0) {
        return len < head_max ? RC_AGAIN : refuse_size(head);
    }
    const struct tidy_text original = {bytes + start, tidy->used - start};
    put_head(&repair, original);
    tidy->line_ends |= line_ends_of(original);
    /* Among CRLF, a line feed may be a client's input that the endpoint has copied into a value. */
    if (tidy->line_ends == H1_ENDS_MIXED) {
        repair.is_ambiguous = true;
        if (tidy->has_trusted_fields) {
            repair.lenient = H1_FAULT_CONTROL_BYTE;
        }
    }
    if (tidy->text.full) {
        return refuse_size(head);
    }
    if (repair.fatal != H1_FAULT_NONE) {
        return h1_refuse(head, repair.fatal);
    }
    struct h1_scan scan = {0};
    int rc = h1_parse_response(&scan, tidy->text.data, tidy->text.len, tidy->method, limits, head);
    tidy->is_ambiguous = repair.is_ambiguous || repair.lenient != H1_FAULT_NONE;
    tidy->needs_leniency = rc == RC_OK && repair.lenient != H1_FAULT_NONE && !tidy->is_lenient;
    return tidy->needs_leniency ? h1_refuse(head, repair.lenient) : rc;
}
