/*
 * A selection has each claim under its full dotted name. Its member "" lists the claims that came
 * from UserInfo, so that a refresh without an ID token drops those that UserInfo no longer has.
 */
#include "node/auth/oidc_claims.h"

#include "node/auth/json_index.h"

#include <string.h>

static void put_string(struct buf *out, const char *text)
{
    (void)buf_putc(out, '"');
    for (; *text != '\0'; text++) {
        if ((unsigned char)*text < ' ' || *text == '"' || *text == '\\') {
            (void)buf_printf(out, "\\u%04x", (unsigned)*text);
        } else {
            (void)buf_putc(out, *text);
        }
    }
    (void)buf_putc(out, '"');
}

static void put_item(struct buf *list, const char *text)
{
    if (list->len != 0 && list->data[list->len - 1] != '[') {
        (void)buf_putc(list, ',');
    }
    put_string(list, text);
}

/* Of a claim that is only tested, such as hundreds of groups, only the matches are kept. */
static void put_value(const struct jwt_result *source, const struct oidc_claim_use *uses,
                      size_t count, struct buf *out)
{
    const char *name = uses[0].name;
    for (size_t i = 0; i < count; i++) {
        if (uses[i].values == NULL && strcmp(uses[i].name, name) == 0) {
            const struct json_node *value = jwt_find_claim(source, name);
            (void)buf_put(out, value->at, value->len);
            return;
        }
    }
    (void)buf_putc(out, '[');
    for (size_t i = 0; i < count; i++) {
        bool applies = uses[i].values != NULL && strcmp(uses[i].name, name) == 0;
        for (size_t j = 0; applies && j < uses[i].value_count; j++) {
            if (jwt_claim_contains(source, name, uses[i].values[j])) {
                put_item(out, uses[i].values[j]);
            }
        }
    }
    (void)buf_putc(out, ']');
}

static bool is_first_use(const struct oidc_claim_use *uses, size_t index)
{
    bool first = uses[index].name[0] != '\0' && strcmp(uses[index].name, "sub") != 0;
    for (size_t i = 0; first && i < index; i++) {
        first = strcmp(uses[i].name, uses[index].name) != 0;
    }
    return first;
}

void oidc_claims_select(const struct oidc_claim_sources *sources, const struct oidc_claim_use *uses,
                        size_t count, struct buf *out)
{
    bool is_fresh = sources->id_token[0] != '\0';
    struct jwt_result token = jwt_claims_parse(is_fresh ? sources->id_token : sources->previous);
    struct jwt_result userinfo = jwt_claims_parse(sources->userinfo);
    const struct json_node *subject = jwt_find_claim(&token, "sub");
    struct buf from_userinfo;
    buf_init(&from_userinfo, out->cap_bytes);
    (void)buf_puts(out, "{\"sub\":");
    (void)buf_put(out, subject != NULL ? subject->at : "null", subject != NULL ? subject->len : 4);
    for (size_t i = 0; i < count; i++) {
        const char *name = uses[i].name;
        bool in_token = jwt_find_claim(&token, name) != NULL &&
                        (is_fresh || !jwt_claim_contains(&token, "", name));
        /* The flag belongs to the address that it came with. */
        if (strcmp(name, "email_verified") == 0 && jwt_find_claim(&token, "email") == NULL &&
            jwt_find_claim(&userinfo, "email") != NULL) {
            in_token = false;
        }
        bool in_userinfo = !(in_token && is_fresh) && jwt_find_claim(&userinfo, name) != NULL;
        if ((!in_token && !in_userinfo) || !is_first_use(uses, i)) {
            continue;
        }
        put_item(out, name);
        (void)buf_putc(out, ':');
        put_value(in_userinfo ? &userinfo : &token, uses + i, count - i, out);
        if (!in_token) {
            put_item(&from_userinfo, name);
        }
    }
    if (from_userinfo.len != 0) {
        (void)buf_printf(out, ",\"\":[%s]", from_userinfo.data);
    }
    (void)buf_putc(out, '}');
    buf_deinit(&from_userinfo);
    jwt_result_deinit(&token);
    jwt_result_deinit(&userinfo);
}
