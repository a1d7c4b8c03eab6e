/*
 * Header lists of HTTP/2: decoding, validation and encoding.
 */
#include "tests/support/unit.h"

#include "node/http/h2_head.h"

enum { FIELDS = 32, BYTES = 1024 };

static struct h1_field parsed_fields[FIELDS];
static struct h1_head parsed;
static struct http_message message;

static enum h1_fault end_request(struct h2_block *request, bool body)
{
    const struct h1_limits limits = {BYTES, FIELDS, BYTES};
    h1_head_init(&parsed, parsed_fields, FIELDS);
    return h2_block_request(request, &limits, !body, &parsed, &message);
}

/* "name|value" lines */
static void feed(struct h2_block *request, const char *list)
{
    h2_block_begin(request);
    while (*list != '\0') {
        const char *bar = strchr(list, '|'), *end = strchr(bar, '\n');
        h2_block_field(request, list, (size_t)(bar - list), bar + 1, (size_t)(end - bar - 1));
        list = end + 1;
    }
}

static enum h1_fault translate(struct h2_block *request, const char *list, bool body)
{
    feed(request, list);
    return end_request(request, body);
}

#define GET  ":method|GET\n:scheme|https\n:authority|a.test\n:path|/x?q\n"
#define HEAD "GET /x?q HTTP/1.1\r\nHost: a.test\r\n"

static void test_requests_become_heads(void **state)
{
    static const struct {
        const char *list;
        bool body;
        const char *text;
    } rows[] = {
        {GET, false, HEAD "\r\n"},
        {GET, true, HEAD "Transfer-Encoding: chunked\r\n\r\n"},
        {":path|/x?q\n:authority|a.test\n:scheme|http\n:method|GET\n", false, HEAD "\r\n"},
        {GET "accept|*/*\nx-a|\nx-b|b\tc\n", false,
         HEAD "accept: */*\r\nx-a: \r\nx-b: b\tc\r\n\r\n"},
        {GET "content-length|3\n", true, HEAD "Content-Length: 3\r\n\r\n"},
        {GET "cookie|a=1\nx-a|1\ncookie|b=2\ncookie|c=3\n", false,
         HEAD "x-a: 1\r\ncookie: a=1; b=2; c=3\r\n\r\n"},
        {GET "host|A.test\n", false, HEAD "\r\n"},
        {GET "te|trailers\n", false, HEAD "Connection: TE\r\nTE: trailers\r\n\r\n"},
        {":method|GET\n:scheme|http\n:path|/\nhost|a.test\n", false,
         "GET / HTTP/1.1\r\nhost: a.test\r\n\r\n"},
        {":method|OPTIONS\n:scheme|http\n:path|*\n:authority|a.test\n", false,
         "OPTIONS * HTTP/1.1\r\nHost: a.test\r\n\r\n"},
        {":method|CONNECT\n:protocol|websocket\n:scheme|https\n:authority|a.test\n:path|/x?q\n",
         true, HEAD "Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"},
    };
    struct h2_block request;
    (void)state;
    h2_block_init(&request, BYTES);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(translate(&request, rows[i].list, rows[i].body), H1_FAULT_NONE);
        const struct h1_out how = {.framing = parsed.framing,
                                   .content_length = parsed.content_length,
                                   .te_trailers = parsed.te_trailers,
                                   .connection = parsed.upgrade ? H1_CONNECTION_UPGRADE
                                                                : H1_CONNECTION_SILENT};
        struct buf out;
        buf_init(&out, BYTES);
        assert_int_equal(h1_write_request(&out, &parsed, message.bytes, &how), RC_OK);
        assert_string_equal(out.data, rows[i].text);
        buf_deinit(&out);
    }
    h2_block_deinit(&request);
}

static void test_what_no_head_could_say_is_refused(void **state)
{
    static const struct {
        const char *list;
        enum h1_fault fault;
    } rows[] = {
        {"", H1_FAULT_METHOD},
        {":scheme|http\n:path|/\n:authority|a\n", H1_FAULT_METHOD},
        {":method|GET\n:path|/\n:authority|a\n", H1_FAULT_TARGET},
        {":method|GET\n:scheme|http\n:authority|a\n", H1_FAULT_TARGET},
        {":method|GET\n:scheme|ftp\n:path|/\n:authority|a\n", H1_FAULT_TARGET},
        {":method|GET\n:scheme|http\n:path|\n:authority|a\n", H1_FAULT_TARGET},
        {":method|GET\n:scheme|http\n:path|http://b/\n:authority|a\n", H1_FAULT_TARGET},
        {":method|GET\n:scheme|http\n:path|/ HTTP/1.1\n:authority|a\n", H1_FAULT_TARGET},
        {":method|GET\n:scheme|http\n:path|/\r\n:authority|a\n", H1_FAULT_CONTROL_BYTE},
        {":method|GET\n:scheme|http\n:path|/\n:authority|a b\n", H1_FAULT_HOST},
        {":method|GET /y\n:scheme|http\n:path|/\n:authority|a\n", H1_FAULT_METHOD},
        {":method|G(T\n:scheme|http\n:path|/\n:authority|a\n", H1_FAULT_METHOD},
        {":method|CONNECT\n:authority|a:1\n:path|/\n", H1_FAULT_START_LINE},
        {":method|CONNECT\n", H1_FAULT_START_LINE},
        {GET ":path|/y\n", H1_FAULT_START_LINE},
        {GET ":status|200\n", H1_FAULT_START_LINE},
        {GET "x|1\n:path|/y\n", H1_FAULT_START_LINE},
        {GET "X-a|1\n", H1_FAULT_FIELD_NAME},
        {GET "|1\n", H1_FAULT_FIELD_NAME},
        {GET "a b|1\n", H1_FAULT_FIELD_NAME},
        {GET "a:b|1\n", H1_FAULT_FIELD_NAME},
        {GET "a\r|1\n", H1_FAULT_FIELD_NAME},
        {GET "a|1\r\n", H1_FAULT_CONTROL_BYTE},
        {GET "host|b.test\n", H1_FAULT_HOST},
        {GET "host|a.test:1\n", H1_FAULT_HOST},
        {GET "connection|close\n", H1_FAULT_CONNECTION},
        {GET "keep-alive|1\n", H1_FAULT_CONNECTION},
        {GET "proxy-connection|x\n", H1_FAULT_CONNECTION},
        {GET "transfer-encoding|chunked\n", H1_FAULT_CONNECTION},
        {GET "upgrade|websocket\n", H1_FAULT_CONNECTION},
        {GET "te|gzip\n", H1_FAULT_CONNECTION},
    };
    struct h2_block request;
    (void)state;
    h2_block_init(&request, BYTES);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(translate(&request, rows[i].list, false), rows[i].fault);
    }
    /* a NUL or line feed that the lists above cannot hold */
    for (size_t i = 0; i < 2; i++) {
        h2_block_begin(&request);
        h2_block_field(&request, ":method", 7, "GET", 3);
        h2_block_field(&request, ":scheme", 7, "http", 4);
        h2_block_field(&request, ":path", 5, "/", 1);
        h2_block_field(&request, ":authority", 10, "a", 1);
        h2_block_field(&request, "a", 1, i == 0 ? "b\nc" : "b\0c", 3);
        (void)end_request(&request, false);
        assert_int_equal(request.fault, H1_FAULT_CONTROL_BYTE);
    }
    h2_block_deinit(&request);
}

static void test_what_is_too_large_takes_no_more_memory(void **state)
{
    static char large[2 * BYTES];
    struct h2_block request;
    (void)state;
    memset(large, 'x', sizeof(large));
    large[0] = '/';
    h2_block_init(&request, BYTES);
    h2_block_begin(&request);
    h2_block_field(&request, ":path", 5, large, sizeof(large));
    (void)end_request(&request, false);
    assert_int_equal(request.fault, H1_FAULT_TARGET_TOO_LONG);
    static const char *const names[] = {"x-a", "cookie"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        (void)translate(&request, GET, false);
        h2_block_begin(&request);
        h2_block_field(&request, ":method", 7, "GET", 3);
        h2_block_field(&request, ":scheme", 7, "http", 4);
        h2_block_field(&request, ":path", 5, "/", 1);
        for (int k = 0; k < 100; k++) {
            h2_block_field(&request, names[i], strlen(names[i]), large, 100);
        }
        (void)end_request(&request, false);
        assert_int_equal(request.fault, H1_FAULT_HEAD_TOO_BIG);
        assert_true(request.text.len <= BYTES + 512 && request.cookies.len <= BYTES);
    }
    h2_block_deinit(&request);
}

static void test_trailers_are_lines_or_nothing(void **state)
{
    struct h2_block block;
    struct http_fields trailers;
    static const char kept[] = HTTP_FIELD("grpc-status", "0") HTTP_FIELD("a", "");
    static const char *const invalid[] = {"A|\n", ":status|200\n", "a|b\rc\n"};
    (void)state;
    h2_block_init(&block, BYTES);
    feed(&block, "host|b\ngrpc-status|0\ncookie|c\ncontent-length|1\na|\n");
    assert_int_equal(h2_block_trailers(&block, &trailers), H1_FAULT_NONE);
    assert_int_equal(trailers.len, strlen(kept));
    assert_memory_equal(trailers.data, kept, trailers.len);
    feed(&block, "cookie|c \ncontent-length|1\nhost|b\n");
    assert_int_equal(h2_block_response_trailers(&block, &trailers), H1_FAULT_NONE);
    static const char of_response[] = HTTP_FIELD("cookie", "c") HTTP_FIELD("host", "b");
    assert_int_equal(trailers.len, strlen(of_response));
    assert_memory_equal(trailers.data, of_response, trailers.len);
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        feed(&block, invalid[i]);
        assert_int_not_equal(h2_block_trailers(&block, &trailers), H1_FAULT_NONE);
    }
    h2_block_deinit(&block);
}

static void test_requests_are_encoded(void **state)
{
    static const char added[] = HTTP_FIELD("Host", "b.test") HTTP_FIELD("X-B", "2");
    const struct h1_out how = {.te_trailers = true, .extra = added, .extra_len = strlen(added)};
    struct h2_block block;
    struct buf out;
    (void)state;
    h2_block_init(&block, BYTES);
    buf_init(&out, BYTES);
    assert_int_equal(translate(&block, GET "te|trailers\nproxy|p\nx-a|1\n", false), H1_FAULT_NONE);
    assert_int_equal(h2_write_request(&out, &parsed, message.bytes, &how), RC_OK);
    assert_string_equal(out.data, ":method: GET\r\n:path: /x?q\r\n:authority: b.test\r\nx-a: "
                                  "1\r\nte: trailers\r\nX-B: 2\r\n");
    buf_deinit(&out);
    h2_block_deinit(&block);
}

static void test_responses_are_decoded(void **state)
{
    static const struct {
        const char *list;
        bool end_stream;
        const char *text; /* NULL: invalid */
    } rows[] = {
        {":status|200\n", false, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"},
        {":status|404\na| b \n", true,
         "HTTP/1.1 404 Not Found\r\na: b\r\nContent-Length: 0\r\n\r\n"},
        {":status|200\ncontent-length|1\n", true, NULL},
        {":status|101\n", false, NULL},
        {":status|103\n", true, NULL},
        {":status|2000\n", true, NULL},
        {":status|200\n:path|/\n", true, NULL},
        {"", true, NULL},
    };
    struct h2_block block;
    struct buf out;
    (void)state;
    h2_block_init(&block, BYTES);
    buf_init(&out, BYTES);
    h1_head_init(&parsed, parsed_fields, FIELDS);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        feed(&block, rows[i].list);
        enum h1_fault fault =
            h2_block_response(&block, H1_GET, rows[i].end_stream, &parsed, &message);
        assert_int_equal(fault == H1_FAULT_NONE, rows[i].text != NULL);
        if (rows[i].text != NULL) {
            const struct h1_out how = {.framing = parsed.framing};
            buf_reset(&out);
            assert_int_equal(h1_write_response(&out, &parsed, message.bytes, &how), RC_OK);
            assert_string_equal(out.data, rows[i].text);
            assert_int_equal(http_message_is_complete(&message), rows[i].end_stream);
        }
    }
    buf_deinit(&out);
    h2_block_deinit(&block);
}

/* ---- responses ---- */

static const char *respond(const char *text, enum h1_method method, const struct h1_out *more)
{
    static char out[BYTES];
    static struct h1_field fields[FIELDS];
    const struct h1_limits limits = {
        .head_bytes = BYTES, .field_count = FIELDS, .target_bytes = BYTES};
    struct h1_head head;
    struct h1_scan scan = {0};
    nghttp2_nv nv[FIELDS];
    struct h2_fields list = {.at = nv, .size = FIELDS};
    h1_head_init(&head, fields, FIELDS);
    assert_int_equal(h1_parse_response(&scan, text, strlen(text), method, &limits, &head), 0);
    struct h1_out how = *more;
    how.framing = head.framing;
    how.content_length = head.content_length;
    h2_put_response(&list, &head, text, &how);
    assert_false(list.full);
    size_t len = 0;
    for (size_t i = 0; i < list.count; i++) {
        len += (size_t)snprintf(out + len, sizeof(out) - len, "%.*s|%.*s\n", (int)nv[i].namelen,
                                (const char *)nv[i].name, (int)nv[i].valuelen,
                                (const char *)nv[i].value);
    }
    return out;
}

static void test_responses_become_fields(void **state)
{
    static const struct h1_out plain = {0};
    static const char date[] = "Sun, 06 Nov 1994 08:49:37 GMT";
    static const char lines[] = "X-C: 3\r\nX-D:\r\n";
    const struct h1_out more = {
        .drop = H1_BIT(H1_SERVER), .date = date, .extra = lines, .extra_len = sizeof(lines) - 1};
    (void)state;
    assert_string_equal(respond("HTTP/1.1 200 OK\r\nX-A:  1 \r\nContent-Length: 12\r\n"
                                "Connection: x-b\r\nX-B: 2\r\nKeep-Alive: 1\r\n\r\n",
                                H1_GET, &plain),
                        ":status|200\nX-A|1\ncontent-length|12\n");
    assert_string_equal(
        respond("HTTP/1.1 404 No\r\nServer: x\r\nTransfer-Encoding: chunked\r\n"
                "Trailer: y\r\n\r\n",
                H1_GET, &more),
        ":status|404\nTrailer|y\ndate|Sun, 06 Nov 1994 08:49:37 GMT\nX-C|3\nX-D|\n");
    assert_string_equal(
        respond("HTTP/1.1 200 OK\r\nDate: d\r\nContent-Length: 0\r\n\r\n", H1_HEAD, &more),
        ":status|200\nDate|d\ncontent-length|0\nX-C|3\nX-D|\n");
    assert_string_equal(respond("HTTP/1.1 103 Early\r\nLink: l\r\n\r\n", H1_GET, &plain),
                        ":status|103\nLink|l\n");
    assert_string_equal(respond("HTTP/1.1 204 No\r\n\r\n", H1_GET, &plain), ":status|204\n");
    assert_string_equal(respond("HTTP/1.0 200 OK\r\n\r\n", H1_GET, &plain), ":status|200\n");
}

static void test_fields_without_room_are_told(void **state)
{
    nghttp2_nv nv[2];
    struct h2_fields list = {.at = nv, .size = 2};
    (void)state;
    h2_put_fields(&list, (struct http_fields){"a: 1\r\nb: 2\r\n", 12});
    assert_false(list.full);
    h2_put_fields(&list, (struct http_fields){"c: 3\r\n", 6});
    assert_true(list.full && list.count == 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_requests_become_heads),
        cmocka_unit_test(test_what_no_head_could_say_is_refused),
        cmocka_unit_test(test_what_is_too_large_takes_no_more_memory),
        cmocka_unit_test(test_trailers_are_lines_or_nothing),
        cmocka_unit_test(test_requests_are_encoded),
        cmocka_unit_test(test_responses_are_decoded),
        cmocka_unit_test(test_responses_become_fields),
        cmocka_unit_test(test_fields_without_room_are_told),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
