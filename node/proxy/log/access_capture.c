/*
 * Lists of captures, in one piece of memory; see access_capture.h.
 */
#include "node/proxy/log/access_capture.h"

#include "node/base/mem.h"
#include "proto/header_names.h"

#include <string.h>

static bool is_sound(const Skein__Capture *capture)
{
    return capture->name != NULL && capture->name[0] != '\0' &&
           strlen(capture->name) <= CAPTURE_NAME_MAX;
}

/* How many are kept, and how many bytes their names take. */
static uint16_t measure(Skein__Capture *const *from, size_t count, size_t *bytes)
{
    uint16_t kept = 0;
    for (size_t i = 0; i < count && kept < CAPTURE_COUNT_MAX; i++) {
        if (is_sound(from[i])) {
            *bytes += strlen(from[i]->name);
            kept++;
        }
    }
    return kept;
}

struct place {
    struct capture *item;
    char *text;
};

/* A few bytes tell sessions apart in the log, and do not give one away. */
static enum capture_mask mask_of_cookie(const char *name, uint32_t max_length)
{
    static const char *const words[] = {"auth", "jwt", "remember", "secret",
                                        "sess", "sid", "token"};
    for (size_t i = 0; max_length > CAPTURE_SESSION_PREFIX_MAX && i < ARRAY_LEN(words); i++) {
        if (strcasestr(name, words[i]) != NULL) {
            return CAPTURE_MASK_ALL;
        }
    }
    return CAPTURE_MASK_NONE;
}

static enum capture_mask mask_of_header(const char *name)
{
    if (strcasecmp(name, "Cookie") == 0) {
        return CAPTURE_MASK_COOKIES;
    }
    if (strcasecmp(name, "Set-Cookie") == 0) {
        return CAPTURE_MASK_FIRST_COOKIE;
    }
    bool is_credential =
        header_is_credential(name, strlen(name)) || strcasecmp(name, "Proxy-Authorization") == 0;
    return is_credential ? CAPTURE_MASK_ALL : CAPTURE_MASK_NONE;
}

static const struct capture *copy(Skein__Capture *const *from, uint16_t kept, bool is_header,
                                  struct place *place)
{
    const struct capture *first = place->item;
    for (size_t i = 0, done = 0; done < kept; i++) {
        if (!is_sound(from[i])) {
            continue;
        }
        size_t len = strlen(from[i]->name);
        for (size_t j = 0; j < len; j++) {
            char c = from[i]->name[j];
            place->text[j] = is_header && c >= 'A' && c <= 'Z' ? (char)(c | 0x20) : c;
        }
        uint32_t most = from[i]->max_length != 0 ? from[i]->max_length : CAPTURE_LENGTH;
        *place->item = (struct capture){
            .name = place->text,
            .name_len = (uint8_t)len,
            .mask = is_header ? mask_of_header(from[i]->name) : mask_of_cookie(from[i]->name, most),
            .max_length = (uint16_t)MIN(most, (uint32_t)CAPTURE_LENGTH_MAX),
        };
        place->item++;
        place->text += len;
        done++;
    }
    return first;
}

struct captures *captures_new(const Skein__Captures *from)
{
    if (from == NULL) {
        return NULL;
    }
    size_t bytes = 0;
    uint16_t requests = measure(from->request, from->n_request, &bytes);
    uint16_t responses = measure(from->response, from->n_response, &bytes);
    uint16_t cookies = measure(from->cookies, from->n_cookies, &bytes);
    size_t count = (size_t)requests + responses + cookies;
    if (count == 0) {
        return NULL;
    }
    struct captures *captures = mem_new(sizeof(*captures) + count * sizeof(struct capture) + bytes);
    struct capture *items = (struct capture *)(void *)(captures + 1);
    struct place place = {.item = items, .text = (char *)(items + count)};
    *captures = (struct captures){
        .request = copy(from->request, requests, true, &place),
        .response = copy(from->response, responses, true, &place),
        .cookies = copy(from->cookies, cookies, false, &place),
        .request_count = requests,
        .response_count = responses,
        .cookie_count = cookies,
    };
    return captures;
}
