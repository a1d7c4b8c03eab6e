/*
 * Converts annotation values, and reports the annotations that no translator read.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "proto/codec/near.h"
#include "proto/validate/checks.h"

#include <ctype.h>

const char *kube_annotation_text(const struct source *source, const char *name)
{
    return text_of(kube_annotation_of(source->object, name));
}

json_t *kube_annotation(struct source *source, const char *name)
{
    if (kube_is_foreign(source) && after(name, NGINX) != NULL) {
        return NULL;
    }
    json_t *value = json_object_get(source->inherited, name);
    if (value == NULL) {
        value = kube_annotation_of(source->object, name);
    }
    (void)json_object_del(source->unread, name);
    if (value != NULL && !json_is_string(value)) {
        kube_report(source, KUBE_BLOCK, value, "%s must be a string", name);
    }
    return *text_of(value) != '\0' ? value : NULL;
}

static void report_invalid(struct source *source, const char *name, const json_t *value)
{
    kube_report(source, KUBE_NOTE, value, "%s is ignored: \"%s\" is not a valid value", name,
                text_of(value));
}

bool kube_flag(struct source *source, const char *name, bool fallback)
{
    const json_t *value = kube_annotation(source, name);
    bool flag = fallback;
    if (value != NULL && !bool_parse(text_of(value), &flag)) {
        report_invalid(source, name, value);
        return fallback;
    }
    return flag;
}

/* Reads the digits at the start. A number that does not fit is the largest one. */
static const char *read_number(const char *text, uint64_t *ret_number)
{
    size_t len = strspn(text, "0123456789");
    if (!u64_parse(text, len, ret_number)) {
        *ret_number = UINT64_MAX;
    }
    return len > 0 ? text + len : NULL;
}

static uint64_t saturated_product(uint64_t left, uint64_t right)
{
    return left > UINT64_MAX / right ? UINT64_MAX : left * right;
}

/* Returns milliseconds, or 0 if the text is invalid. The OpenShift router allows only one unit. */
static uint64_t parse_duration(const char *text, enum annotation_type type)
{
    static const struct {
        const char *name;
        uint64_t ms;
    } units[] = {{"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", 3600000}, {"d", 86400000}};
    uint64_t count = 0;
    const char *unit = read_number(text, &count);
    if (unit == NULL) {
        return 0;
    }
    if (text_is(unit, "us")) {
        return count / 1000 + (count % 1000 != 0);
    }
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (text_is(text_or(unit, type == AS_SECONDS ? "s" : "ms"), units[i].name)) {
            return saturated_product(count, units[i].ms);
        }
    }
    struct err_info err = {0};
    return type == AS_SECONDS && duration_parse(text, &count, &err) == RC_OK ? count : 0;
}

static json_t *to_duration(struct source *source, const struct annotation_rule *rule,
                           const json_t *value)
{
    static const struct {
        const char *path;
        uint64_t min_ms, max_ms;
    } ranges[] = {{"sticky.maxAge", 1000, 400ULL * 86400000},
                  {"healthCheck.interval", 100, 86400000},
                  {"idleTimeout", 100, 86400000},
                  {NULL, 1, TIMEOUT_MS_MAX}};
    size_t i = 0;
    while (ranges[i].path != NULL && !text_is(ranges[i].path, rule->path)) {
        i++;
    }
    uint64_t ms = parse_duration(text_of(value), rule->type);
    if (ms == 0) {
        return NULL;
    }
    uint64_t clipped = MIN(ms, ranges[i].max_ms);
    clipped = MAX(clipped, ranges[i].min_ms);
    char out[DURATION_TEXT_MAX];
    (void)duration_format(clipped, out);
    if (clipped != ms) {
        kube_report(source, KUBE_NOTE, value, "%s is clipped to %s", rule->name, out);
    }
    return json_string(out);
}

/* A count, or a size. In nginx, k, m and g are powers of 1024. */
static json_t *to_number(struct source *source, const struct annotation_rule *rule,
                         const json_t *value)
{
    static const char units[] = "bkmg";
    bool is_size = rule->type == AS_SIZE;
    uint64_t count = 0;
    const char *rest = read_number(text_of(value), &count);
    const char *unit = is_size && rest != NULL && strlen(rest) == 1
                           ? strchr(units, tolower((unsigned char)*rest))
                           : NULL;
    if (rest == NULL || (*rest != '\0' && unit == NULL) || (count == 0 && !is_size)) {
        return NULL;
    }
    count = saturated_product(count, 1ULL << (unit != NULL ? 10 * (unit - units) : 0));
    uint64_t largest = is_size ? INT64_MAX : KUBE_LIMIT_MAX;
    largest = text_is(rule->path, "limits.connectionsPerEndpoint") ? 1000000 : largest;
    if (count > largest) {
        kube_report(source, KUBE_NOTE, value, "%s is clipped to %llu", rule->name,
                    (unsigned long long)largest);
    }
    return json_integer((json_int_t)MIN(count, largest));
}

/* NULL if the text is invalid. Addresses are checked with the route, which then fails closed. */
static json_t *convert(struct source *source, const struct annotation_rule *rule,
                       const json_t *value)
{
    const char *text = text_of(value);
    switch (rule->type) {
    case AS_LIST:
        return kube_split(text, ", \t\r\n");
    case AS_ADDRESSES: /* the OpenShift router, which has only allow lists, skips invalid entries */
        return kube_networks(text, source->controller == CONTROLLER_OPENSHIFT);
    case AS_LIMIT:
    case AS_SIZE:
        return to_number(source, rule, value);
    case AS_SECONDS:
    case AS_MILLISECONDS:
        return to_duration(source, rule, value);
    case AS_TEXT:
        break;
    }
    return json_string(text);
}

void kube_map_annotation(struct source *source, const char *name, enum annotation_type type,
                         json_t *out, const char *path)
{
    kube_map_annotations(source, (struct annotation_rule[]){{name, type, path}, {0}}, out);
}

void kube_map_annotations(struct source *source, const struct annotation_rule *rules, json_t *out)
{
    for (; rules->name != NULL; rules++) {
        const json_t *value = kube_annotation(source, rules->name);
        if (value == NULL || (rules->type == AS_LIMIT && text_is(text_of(value), "0"))) {
            continue;
        }
        json_t *converted = convert(source, rules, value);
        if (converted == NULL) {
            report_invalid(source, rules->name, value);
        }
        kube_set(out, rules->path, converted);
    }
}

void kube_skip_annotations(struct source *source, const char *patterns, const char *why)
{
    json_t *unread = kube_keep(source->kube, json_copy(source->unread));
    KUBE_EACH_MEMBER(name, value, unread)
    {
        const char *key = after(name, NGINX);
        if (key != NULL && draft_is_listed(key, patterns) &&
            kube_annotation(source, name) != NULL && why != NULL &&
            !among(text_of(value), "off false")) {
            kube_report(source, KUBE_NOTE, value, "%s %s", key, why);
        }
    }
}

#define FLAG_HINT "; start skein-kube with --foreign-annotations"

/* OpenShift copies all annotations of an Ingress to its Routes, also those of an HTTP-01 solver. */
static bool has_no_effect(const struct source *source, const char *name, const char *value)
{
    if (kube_is_open_allow_list(name, value)) {
        return true;
    }
    return source->controller == CONTROLLER_OPENSHIFT &&
           kube_is_listed("route.openshift.io/termination route.openshift.io/reconcile-labels "
                          "route.openshift.io/destination-ca-certificate-secret "
                          "kubernetes.io/ingress.class *cert-manager.io/*",
                          name, value);
}

/* ingress-nginx ignored the annotations of other controllers, and all those of Services. */
static bool was_served_by_nginx(const struct source *source)
{
    return text_is(source->kind, "Ingress") && !kube_is_foreign(source) &&
           text_is(ingress_class_name(source), "nginx");
}

static bool may_have_effect(const struct source *source, enum kube_controller controller,
                            bool is_known, const char *name, const json_t *value)
{
    struct source original = *source;
    original.controller = controller;
    original.is_controller_known = is_known;
    return kube_why_harmless(&original, name, text_of(value)) == NULL;
}

/*
 * The controller denies an object if an annotation looks like an access rule, or if it belongs to
 * the controller that --foreign-annotations has chosen.
 */
static bool must_deny(const struct source *source, const char *name, const json_t *value)
{
    if (source->controller >= CONTROLLER_NGINX_INC &&
        may_have_effect(source, source->controller, true, name, value)) {
        return true;
    }
    return kube_is_access_annotation(name, text_of(value)) &&
           may_have_effect(source, CONTROLLER_NGINX, was_served_by_nginx(source), name, value);
}

static bool is_worth_an_event(const struct source *source, const char *name, const json_t *value)
{
    return text_is(source->kind, "Ingress") && kube_is_foreign_annotation(name) &&
           may_have_effect(source, CONTROLLER_NGINX, false, name, value);
}

static void report_live(struct source *source, const char *name, const json_t *value,
                        bool flag_helps)
{
    const char *hint = flag_helps ? FLAG_HINT : "";
    if (has_no_effect(source, name, text_of(value))) {
        return;
    }
    if (must_deny(source, name, value)) {
        kube_report(source, KUBE_BLOCK, value, "%s cannot be translated%s", name, hint);
    } else if (kube_is_listed(NGINX "default-backend " NGINX "mirror-target nginx.org/rewrites",
                              name, "")) {
        kube_report(source, KUBE_ERROR, value, "%s cannot be translated", name);
    } else if (strstr(name, "ingress.") != NULL || strstr(name, "router.") != NULL || flag_helps ||
               is_worth_an_event(source, name, value)) {
        kube_report(source, KUBE_NOTE, value, "%s is ignored%s", name, hint);
    }
}

static const char *service_hint(const struct source *source, const char *name, const json_t *value)
{
    struct source reader = *source;
    reader.controller = ingress_protocol_reader(name, text_of(value));
    if (reader.controller == CONTROLLER_UNKNOWN) {
        return "";
    }
    if (reader.controller == ingress_live_dialect(source)) {
        return FLAG_HINT;
    }
    return kube_printf(source->kube, "; --foreign-annotations translates it for an Ingress of %s",
                       kube_controller_name(&reader));
}

static void report_live_service(struct source *source, const char *service, const char *name,
                                const json_t *value)
{
    if (!is_worth_an_event(source, name, value)) {
        return;
    }
    /* A Service may also have Ingresses of other controllers, whose rules are not for this one. */
    enum kube_controller dialect = ingress_live_dialect(source);
    if (dialect != CONTROLLER_UNKNOWN && kube_annotation_owner(name) == dialect &&
        must_deny(source, name, value)) {
        kube_report(source, KUBE_BLOCK, NULL, "%s of Service %s cannot be translated", name,
                    service);
    } else {
        kube_report(source, KUBE_NOTE, NULL, "%s of Service %s is ignored%s", name, service,
                    service_hint(source, name, value));
    }
}

void kube_check_own_annotations(struct source *source, const json_t *object, const char *known)
{
    KUBE_EACH_MEMBER(name, value, value_at(object, "metadata.annotations"))
    {
        struct near domain = {.word = kube_prefix(source->kube, name, strcspn(name, "/"))};
        near_try(&domain, "skein.dev");
        if ((domain.best != NULL || strstr(domain.word, "skein.") != NULL) && !among(name, known)) {
            kube_report_as(source, "UnknownAnnotation", KUBE_NOTE, value,
                           "the annotation %s%s is unknown; expected one of: %s", name,
                           object == source->object ? "" : " of its class", known);
        }
    }
}

void kube_report_unread(struct source *source)
{
    if (source->kube->live) {
        kube_check_own_annotations(source, source->object,
                                   among(source->kind, "Ingress Route") ? KUBE_REQUIRED_ANNOTATION
                                       " skein.dev/share-host"
                                                                        : KUBE_REQUIRED_ANNOTATION);
    }
    (void)kube_annotation(source, KUBE_REQUIRED_ANNOTATION);
    (void)kube_annotation(source, "kubectl.kubernetes.io/last-applied-configuration");
    (void)kube_annotation(source, "openshift.io/host.generated");
    const json_t *still_unread = source->unread;
    if (source->kube->live && text_is(source->kind, "Ingress")) {
        still_unread = ingress_unread_with_flag(source);
    }
    KUBE_EACH_MEMBER(name, value, source->unread)
    {
        const char *reason =
            source->kube->live ? NULL : kube_why_harmless(source, name, text_of(value));
        if (reason == NULL && kube_is_dispensable(name)) {
            kube_report(source, KUBE_CHANGED, value, "%s is ignored", name);
        } else if (source->kube->live) {
            report_live(source, name, value, json_object_get(still_unread, name) == NULL);
        } else if (reason != NULL) {
            kube_report(source, KUBE_NOTE, value, "%s is ignored%s", name, reason);
        } else {
            kube_report(source, KUBE_BLOCK, value, "%s cannot be translated%s", name,
                        source->is_controller_known || !text_is(source->kind, "Ingress")
                            ? ""
                            : "; if the controller does not read it, name the class");
        }
    }
}

void kube_check_service(struct source *source, const struct service_ref *ref)
{
    const json_t *service = kube_find(source->kube, "Service", ref->namespace_, ref->name);
    KUBE_EACH_MEMBER(name, value, value_at(service, "metadata.annotations"))
    {
        if (kube_is_foreign(source) &&
            ingress_protocol_reader(name, text_of(value)) == source->controller) {
            continue;
        }
        /* These two controllers read no annotation of a Service. */
        bool is_unread = (source->controller == CONTROLLER_NGINX && source->is_controller_known) ||
                         source->controller == CONTROLLER_OPENSHIFT || after(name, NGINX) != NULL;
        if (source->kube->live) {
            report_live_service(source, ref->name, name, value);
        } else if (!is_unread && kube_why_harmless(source, name, text_of(value)) == NULL) {
            kube_report(source, KUBE_BLOCK, NULL, "%s of Service %s cannot be translated", name,
                        ref->name);
        }
    }
}
