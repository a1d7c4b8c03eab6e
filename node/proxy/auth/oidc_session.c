/*
 * Builds sessions. A session holds what all routes of the host that share it need, and lists those
 * needs. A route whose needs are not listed starts a new sign-in, after which they are. A
 * refresh removes the needs whose claim or token has expired without a replacement.
 */
#include "node/auth/oidc_message.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/exchange/filter_table.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    NEEDS_MAX = 256,
    HEAD_RESERVE = 4096, /* for the longer targets and fields of later requests */
};

static const char too_large[] =
    "a session is too large for its cookies; pass fewer claims or tokens";

/* ---- needs ---- */

static void add_need(struct oidc_config *config, struct oidc_need need)
{
    uint64_t hash = hash_sip64(need.kind, 0, need.claim.name, strlen(need.claim.name));
    for (size_t i = 0; i < need.claim.value_count; i++) {
        hash = hash_sip64(hash, 1, need.claim.values[i], strlen(need.claim.values[i]));
    }
    (void)snprintf(need.tag, sizeof(need.tag), "%08" PRIx32, (uint32_t)hash);
    config->needs = mem_grow(config->needs, config->need_count + 1, sizeof(need));
    config->needs[config->need_count++] = need;
}

static void add_whole_claim(void *config, const char *name, size_t len)
{
    add_need(config, (struct oidc_need){.claim.name = mem_strndup(name, len)});
}

static bool uses_claim(const struct oidc_config *config, const char *name, bool in_require)
{
    bool found = false;
    for (size_t i = 0; i < config->need_count && !found; i++) {
        const struct oidc_claim_use *use = &config->needs[i].claim;
        found = strcmp(use->name, name) == 0 && (!in_require || use->values != NULL);
    }
    return found;
}

void oidc_needs_init(struct oidc_config *config, const Skein__RouteSpec *route)
{
    const Skein__OidcAuth *spec = config->spec;
    route_visit_claims(route, add_whole_claim, config);
    for (size_t i = 0; i < spec->n_require; i++) {
        const Skein__ClaimRequirement *rule = spec->require[i];
        add_need(config, (struct oidc_need){
                             .claim = {mem_strdup(rule->claim), rule->values, rule->n_values}});
    }
    /* Where users register themselves, they can enter any address. */
    config->checks_email =
        uses_claim(config, "email", false) && !uses_claim(config, "email_verified", true);
    if (config->checks_email) {
        add_whole_claim(config, "email_verified", strlen("email_verified"));
    }
    if (route_oidc_limits_domains(spec)) {
        add_whole_claim(config, "email", strlen("email"));
        add_whole_claim(config, "email_verified", strlen("email_verified"));
        add_need(config, (struct oidc_need){.kind = OIDC_NEEDS_MATCHING_FLAG,
                                            .claim.name = mem_strdup("")});
    }
    if (spec->access_token_header != NULL) {
        add_need(config,
                 (struct oidc_need){.kind = OIDC_NEEDS_ACCESS_TOKEN, .claim.name = mem_strdup("")});
    }
    if (spec->id_token_header != NULL) {
        add_need(config,
                 (struct oidc_need){.kind = OIDC_NEEDS_ID_TOKEN, .claim.name = mem_strdup("")});
    }
}

void oidc_needs_deinit(struct oidc_config *config)
{
    for (size_t i = 0; i < config->need_count; i++) {
        mem_free(unconst(config->needs[i].claim.name));
    }
    mem_free(config->needs);
}

static bool has_tag(const char *tags, const struct oidc_need *need)
{
    for (size_t at = 0, len = strlen(tags); at + OIDC_TAG_CHARS <= len; at += OIDC_TAG_CHARS) {
        if (memcmp(tags + at, need->tag, OIDC_TAG_CHARS) == 0) {
            return true;
        }
    }
    return false;
}

bool oidc_session_meets(const struct oidc_record *session, const struct oidc_config *config)
{
    bool meets = true;
    for (size_t i = 0; meets && i < config->need_count; i++) {
        meets = has_tag(session->texts[OIDC_SESSION_NEEDS], &config->needs[i]);
    }
    return meets;
}

const struct oidc_config *oidc_config_of(const struct exchange *exchange, const struct rule *rule)
{
    const struct policy *policy = rule != NULL ? rule->policy : NULL;
    bool shares = policy != NULL && policy->oidc_id != NULL &&
                  strcmp(policy->oidc_id, exchange->policy->oidc_id) == 0;
    return shares ? policy->chain.configs[FILTER_ROW_auth_oidc] : NULL;
}

/* The needs of all routes that share the session. */
struct host_needs {
    char tags[(NEEDS_MAX * OIDC_TAG_CHARS) + 1];
    const struct oidc_need *items[NEEDS_MAX];
    struct oidc_claim_use claims[NEEDS_MAX];
    size_t count;
    size_t claim_count;
    bool overflow;
    bool access_token;
    bool id_token;
    bool has_logout_url;
    uint64_t lifetime_ms;
};

static void merge_need(struct host_needs *all, const struct oidc_need *need)
{
    if (all->count == NEEDS_MAX) {
        all->overflow = true;
        return;
    }
    all->items[all->count] = need;
    memcpy(all->tags + (all->count++ * OIDC_TAG_CHARS), need->tag, sizeof(need->tag));
    all->access_token |= need->kind == OIDC_NEEDS_ACCESS_TOKEN;
    all->id_token |= need->kind == OIDC_NEEDS_ID_TOKEN;
    if (need->kind == OIDC_NEEDS_CLAIM) {
        all->claims[all->claim_count++] = need->claim;
    }
}

/* A refresh passes the session's tags as `within`. It can meet further needs only with a new ID
 * token, and even that may omit the claims about the sign-in. The caller frees the result. */
static struct host_needs *gather_needs(const struct exchange *exchange, const char *within,
                                       bool has_id_token)
{
    const struct rules *rules = &exchange->host->rules;
    struct host_needs *all = mem_new(sizeof(*all));
    for (uint32_t i = 0; i < rules->count; i++) {
        const struct oidc_config *config = oidc_config_of(exchange, &rules->rules[i]);
        for (size_t j = 0; config != NULL && j < config->need_count; j++) {
            const struct oidc_need *need = &config->needs[j];
            bool can_meet = within == NULL || has_tag(within, need) ||
                            (has_id_token && !oidc_claim_is_about_sign_in(need->claim.name));
            if (can_meet && !has_tag(all->tags, need)) {
                merge_need(all, need);
            }
        }
        all->has_logout_url |= config != NULL && config->spec->logout_url != NULL;
        all->lifetime_ms = MAX(all->lifetime_ms, config != NULL ? config->lifetime_ms : 0);
    }
    return all;
}

char *oidc_session_claim_names(const struct exchange *exchange)
{
    struct host_needs *needs = gather_needs(exchange, NULL, false);
    struct buf names;
    size_t len = 0;
    buf_init(&names, WORKER_LINES_MAX);
    for (size_t i = 0; i < needs->claim_count; i++) {
        (void)buf_printf(&names, "%s\n", needs->claims[i].name);
    }
    mem_free(needs);
    return buf_take(&names, &len);
}

uint64_t oidc_session_lifetime_ms(const struct exchange *exchange)
{
    struct host_needs *needs = gather_needs(exchange, NULL, false);
    uint64_t lifetime_ms = needs->lifetime_ms;
    mem_free(needs);
    return lifetime_ms;
}

/* ---- sessions ---- */

static const char *text_or(const char *text, const char *fallback)
{
    return text[0] != '\0' ? text : fallback;
}

static uint64_t id_expiry(const struct oidc_record *result, const struct oidc_record *previous)
{
    if (result->texts[OIDC_RESULT_ID_TOKEN][0] != '\0') {
        return result->numbers[OIDC_RESULT_ID_EXPIRES_MS];
    }
    const char *token = previous->texts[OIDC_SESSION_ID_TOKEN];
    uint64_t stored_ms = previous->numbers[OIDC_SESSION_ID_EXPIRES_MS];
    return stored_ms == 0 && token[0] != '\0' ? oidc_token_expiry(token) : stored_ms;
}

/* Writes the tags of the needs that are met. Returns whether one of them ends with the ID token. */
static bool list_met_needs(const struct host_needs *needs, const enum oidc_claim_state *claims,
                           bool has_valid_id_token, char *tags)
{
    bool ends = false;
    for (size_t i = 0; i < needs->count; i++) {
        const struct oidc_need *need = needs->items[i];
        enum oidc_claim_state state =
            need->kind == OIDC_NEEDS_CLAIM ? *claims++ : OIDC_CLAIM_CURRENT;
        if (need->kind == OIDC_NEEDS_ID_TOKEN) {
            state = has_valid_id_token ? OIDC_CLAIM_KEPT : OIDC_CLAIM_UNKNOWN;
        }
        if (state != OIDC_CLAIM_UNKNOWN) {
            memcpy(tags, need->tag, sizeof(need->tag));
            tags += OIDC_TAG_CHARS;
        }
        ends |= state == OIDC_CLAIM_KEPT;
    }
    return ends;
}

/* Returns NULL if the claims do not fit. */
static struct oidc_record *build(const struct host_needs *needs, const struct oidc_record *result,
                                 const struct oidc_record *previous)
{
    const char *const *got = result->texts;
    struct oidc_record session = *previous;
    session.texts[OIDC_SESSION_REFRESH_TOKEN] =
        text_or(got[OIDC_RESULT_REFRESH_TOKEN], previous->texts[OIDC_SESSION_REFRESH_TOKEN]);
    if (result->numbers[OIDC_RESULT_OUTCOME] != OIDC_OK) {
        return oidc_record_new(&session);
    }
    const char *id_token =
        text_or(got[OIDC_RESULT_ID_TOKEN], previous->texts[OIDC_SESSION_ID_TOKEN]);
    bool is_hint = got[OIDC_RESULT_URL][0] != '\0' || needs->has_logout_url;
    uint64_t expires_ms = result->numbers[OIDC_RESULT_EXPIRES_MS];
    uint64_t id_expires_ms = id_expiry(result, previous);
    const struct oidc_claim_sources sources = {
        .id_token = got[OIDC_RESULT_ID_CLAIMS],
        .userinfo = got[OIDC_RESULT_USERINFO],
        .previous = previous->texts[OIDC_SESSION_CLAIMS],
        .previous_has_expired =
            got[OIDC_RESULT_ID_TOKEN][0] == '\0' && time_wall_ms() >= id_expires_ms,
        .userinfo_has_refused = got[OIDC_RESULT_ERROR][0] != '\0',
    };
    enum oidc_claim_state states[NEEDS_MAX];
    char tags[sizeof(needs->tags)] = "";
    struct buf claims;
    buf_init(&claims, OIDC_SEALED_CHARS_MAX);
    oidc_claims_select(&sources, needs->claims, needs->claim_count, &claims, states);
    if (list_met_needs(needs, states, !sources.previous_has_expired, tags)) {
        expires_ms = MIN(expires_ms, id_expires_ms);
    }
    session.numbers[OIDC_SESSION_EXPIRES_MS] = expires_ms;
    session.numbers[OIDC_SESSION_ID_EXPIRES_MS] = id_expires_ms;
    session.texts[OIDC_SESSION_CLAIMS] = claims.data;
    session.texts[OIDC_SESSION_NEEDS] = tags;
    session.texts[OIDC_SESSION_ACCESS_TOKEN] =
        needs->access_token ? got[OIDC_RESULT_ACCESS_TOKEN] : "";
    session.texts[OIDC_SESSION_ID_TOKEN] = needs->id_token || is_hint ? id_token : "";
    struct oidc_record *built = claims.full || needs->overflow ? NULL : oidc_record_new(&session);
    buf_deinit(&claims);
    return built;
}

/* Cookies above the header limit would make every later request to the host fail. */
static bool fits_in_cookies(const struct filter *filter, const char *sealed)
{
    size_t room = (size_t)worker_defaults(filter->exchange->worker)->header_bytes_max / 4 * 3;
    return strlen(sealed) <= MIN(room, (size_t)OIDC_SEALED_CHARS_MAX);
}

/* Several sessions together can exceed the header limit too. The head's length still includes the
 * cookies that were hidden. */
static bool fits_in_head(const struct filter *filter, size_t len)
{
    const struct oidc_state *state = filter_state(filter, NULL);
    size_t head_len = filter->request->message.head->len - state->cookies.session_bytes;
    return head_len + len + HEAD_RESERVE <=
           worker_defaults(filter->exchange->worker)->header_bytes_max;
}

/* Leaves out an ID token that is only a hint for the logout, if there is no room for it. */
static char *seal(const struct filter *filter, const struct oidc_record *session,
                  bool needs_id_token)
{
    struct oidc_scope scope;
    (void)oidc_scope_of(filter, &scope);
    char *sealed = oidc_seal(&scope, OIDC_FOR_SESSION, session);
    size_t len = strlen(sealed);
    if (needs_id_token || (fits_in_cookies(filter, sealed) &&
                           (len <= OIDC_CHUNK_CHARS || fits_in_head(filter, len)))) {
        return sealed;
    }
    struct oidc_record fields = *session;
    fields.texts[OIDC_SESSION_ID_TOKEN] = "";
    struct oidc_record *smaller = oidc_record_new(&fields);
    mem_free(sealed);
    sealed = oidc_seal(&scope, OIDC_FOR_SESSION, smaller);
    oidc_record_free(smaller);
    return sealed;
}

static void set_session(const struct filter *filter, struct oidc_record *session,
                        const char *sealed, uint64_t age_s)
{
    struct oidc_state *state = filter_state(filter, NULL);
    struct oidc_scope scope;
    (void)oidc_scope_of(filter, &scope);
    oidc_record_free(state->cookies.session);
    state->cookies.session = session;
    jwt_result_deinit(&state->claims);
    buf_reset(&state->set_cookies);
    oidc_cookies_put_session(&scope, sealed, age_s, state->cookies.chunks, &state->set_cookies);
    if (session != NULL && state->evictions.len != 0 &&
        !fits_in_head(filter, state->set_cookies.len)) {
        (void)buf_put(&state->set_cookies, state->evictions.data, state->evictions.len);
    }
}

void oidc_session_end(const struct filter *filter)
{
    set_session(filter, NULL, "", 0);
}

enum reason oidc_session_store(const struct filter *filter, const struct oidc_record *result,
                               const struct oidc_record *previous)
{
    uint64_t now_ms = time_wall_ms();
    const struct oidc_record fresh = {.numbers[OIDC_SESSION_START_MS] = now_ms,
                                      .texts = {"", "", "", "", ""}};
    struct host_needs *needs = gather_needs(
        filter->exchange, previous != NULL ? previous->texts[OIDC_SESSION_NEEDS] : NULL,
        result->texts[OIDC_RESULT_ID_CLAIMS][0] != '\0');
    previous = previous != NULL ? previous : &fresh;
    struct oidc_record *session = build(needs, result, previous);
    uint64_t end_ms = previous->numbers[OIDC_SESSION_START_MS] + needs->lifetime_ms;
    char *sealed = session != NULL ? seal(filter, session, needs->id_token) : NULL;
    mem_free(needs);

    bool fits = sealed != NULL && fits_in_cookies(filter, sealed);
    if (fits) {
        set_session(filter, session, sealed, ((end_ms - MIN(end_ms, now_ms)) / 1000) + 1);
    } else {
        oidc_record_free(session);
        oidc_session_end(filter);
        oidc_report(filter, too_large);
    }
    mem_free(sealed);
    return fits ? REASON_NONE
                : oidc_fail(filter, 500,
                            "Your tokens and claims are too large for a session. Please tell the "
                            "administrator of this site.\n",
                            too_large);
}
