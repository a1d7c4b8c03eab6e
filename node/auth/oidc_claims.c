/*
 * A selection has each claim under its full dotted name. Its member "" lists the claims that
 * UserInfo has supplied or confirmed, which last until the next refresh. The others come from an ID
 * token alone.
 */
#include "node/auth/oidc_claims.h"

#include "node/auth/json_index.h"

#include <string.h>
#include <strings.h>

enum { ADDRESS_MAX = 320 };

struct parsed_sources {
    const struct oidc_claim_sources *from;
    struct jwt_result token;
    struct jwt_result userinfo;
    struct jwt_result previous;
    struct jwt_result unverified;
};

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

bool oidc_claim_is_about_sign_in(const char *name)
{
    static const char *const names[] = {"acr", "amr",   "aud", "auth_time", "azp", "idp",
                                        "iss", "nonce", "sid", "tfp",       "tid"};
    bool found = false;
    for (size_t i = 0; i < ARRAY_LEN(names) && !found; i++) {
        found = strcmp(name, names[i]) == 0;
    }
    return found;
}

static bool has(const struct jwt_result *source, const char *name)
{
    return jwt_find_claim(source, name) != NULL;
}

static bool was_in_token_only(const struct parsed_sources *all, const char *name)
{
    return has(&all->previous, name) && !jwt_claim_contains(&all->previous, "", name);
}

/* Returns NULL if no source has the claim. */
static const struct jwt_result *source_of(const struct parsed_sources *all, const char *name)
{
    if (has(&all->token, name)) {
        return &all->token;
    }
    if (oidc_claim_is_about_sign_in(name) && was_in_token_only(all, name)) {
        return &all->previous;
    }
    if (has(&all->userinfo, name)) {
        return &all->userinfo;
    }
    bool keeps = all->token.claims == NULL && !all->from->previous_has_expired &&
                 !all->from->userinfo_has_refused;
    return keeps && was_in_token_only(all, name) ? &all->previous : NULL;
}

static bool put_address(const struct jwt_result *source, struct buf *out)
{
    buf_init(out, ADDRESS_MAX);
    return jwt_put_claim(source, "email", out) && out->len != 0 && strlen(out->data) == out->len;
}

static bool have_same_address(const struct jwt_result *one, const struct jwt_result *other)
{
    struct buf address;
    bool same = put_address(one, &address) && jwt_claim_contains(other, "email", address.data);
    buf_deinit(&address);
    return same;
}

/* email_verified vouches only for the address that it came with. */
static const struct jwt_result *source_of_flag(const struct parsed_sources *all)
{
    static const char name[] = "email_verified";
    const struct jwt_result *address = source_of(all, "email");
    const struct jwt_result *flag = source_of(all, name);
    if (address == NULL || address == flag) {
        return flag;
    }
    if (flag == NULL) { /* UserInfo might have said false */
        return all->from->userinfo_has_refused ? &all->unverified : NULL;
    }
    if (address == &all->userinfo && has(address, name)) {
        return address;
    }
    bool applies = jwt_claim_contains(flag, name, "false") || have_same_address(address, flag) ||
                   (flag == &all->userinfo && !has(flag, "email"));
    return applies ? flag : NULL;
}

static enum oidc_claim_state state_of(const struct parsed_sources *all,
                                      const struct jwt_result *source, const char *name)
{
    if (strcmp(name, "sub") == 0 || !has(&all->previous, name)) {
        return OIDC_CLAIM_CURRENT;
    }
    if (source != NULL) {
        return source == &all->previous && !oidc_claim_is_about_sign_in(name) ? OIDC_CLAIM_KEPT
                                                                              : OIDC_CLAIM_CURRENT;
    }
    bool has_responded =
        was_in_token_only(all, name) ? all->token.claims != NULL : !all->from->userinfo_has_refused;
    return has_responded ? OIDC_CLAIM_CURRENT : OIDC_CLAIM_UNKNOWN;
}

void oidc_claims_select(const struct oidc_claim_sources *sources, const struct oidc_claim_use *uses,
                        size_t count, struct buf *out, enum oidc_claim_state *ret_states)
{
    struct parsed_sources all = {
        sources, jwt_claims_parse(sources->id_token), jwt_claims_parse(sources->userinfo),
        jwt_claims_parse(sources->previous), jwt_claims_parse("{\"email_verified\":false}")};
    const struct json_node *subject =
        jwt_find_claim(all.token.claims != NULL ? &all.token : &all.previous, "sub");
    struct buf from_userinfo;
    buf_init(&from_userinfo, out->cap_bytes);
    (void)buf_puts(out, "{\"sub\":");
    (void)buf_put(out, subject != NULL ? subject->at : "null", subject != NULL ? subject->len : 4);
    for (size_t i = 0; i < count; i++) {
        const char *name = uses[i].name;
        const struct jwt_result *source =
            strcmp(name, "email_verified") == 0 ? source_of_flag(&all) : source_of(&all, name);
        ret_states[i] = state_of(&all, source, name);
        if (source == NULL || !is_first_use(uses, i)) {
            continue;
        }
        put_item(out, name);
        (void)buf_putc(out, ':');
        put_value(source, uses + i, count - i, out);
        if (source == &all.userinfo || source == &all.unverified ||
            (has(&all.userinfo, name) && !oidc_claim_is_about_sign_in(name))) {
            put_item(&from_userinfo, name);
        }
    }
    if (from_userinfo.len != 0) {
        (void)buf_printf(out, ",\"\":[%s]", from_userinfo.data);
    }
    (void)buf_putc(out, '}');
    buf_deinit(&from_userinfo);
    jwt_result_deinit(&all.token);
    jwt_result_deinit(&all.userinfo);
    jwt_result_deinit(&all.previous);
    jwt_result_deinit(&all.unverified);
}

const char *oidc_claims_check_email(const struct jwt_result *claims, char *const *domains,
                                    size_t count)
{
    /* Cognito's UserInfo has the flag as a string. */
    const struct json_node *flag = jwt_find_claim(claims, "email_verified");
    if (!json_node_is(flag, 't') && !json_node_is_text(flag, "true")) {
        return "emailDomains needs the claim email_verified to be true";
    }
    struct buf address;
    bool is_text =
        put_address(claims, &address) && json_node_is(jwt_find_claim(claims, "email"), '"');
    /* The first @ counts, so that an address with several matches no domain. */
    const char *at = is_text ? strchr(address.data, '@') : NULL;
    bool found = false;
    for (size_t i = 0; at != NULL && at != address.data && i < count && !found; i++) {
        found = strcasecmp(at + 1, domains[i]) == 0;
    }
    buf_deinit(&address);
    return found ? NULL : "the claim email is in none of emailDomains";
}
