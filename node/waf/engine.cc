/*
 * The calls into libmodsecurity. This file is C++ because the C API cannot set a variable or
 * exclude a rule for one transaction, name a matched variable, or catch the library's exceptions.
 */
#include <algorithm>
#include <cstdint> /* the headers of libmodsecurity use it without including it */
#include <cstring>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include <dlfcn.h>
#include <modsecurity/modsecurity.h>
#include <modsecurity/rule_message.h>
#include <modsecurity/rule_with_actions.h>
#include <modsecurity/rules_set.h>
#include <modsecurity/transaction.h>

#include "proto/waf.pb-c.h"

extern "C" {
#include "node/waf/engine.h"
#include "node/waf/multipart.h"
#include "node/waf/truncated.h"
#include "proto/validate/waf_exclusion.h"
}

using modsecurity::RuleMessage;
using modsecurity::RuleWithActions;
using modsecurity::Transaction;
using Request = Skein__Waf__WafRequest;

struct waf_engine {
    modsecurity::ModSecurity library;
    modsecurity::RulesSet set;
    std::vector<RuleWithActions *> rules; /* of the request phases */
};

namespace
{

enum { ARGUMENTS_RULE = 200007, ARGUMENTS_MAX = 1000 };
enum { METHOD_RULE = 911100, CONTENT_TYPE_RULE = 920420 }; /* of Core Rule Set 3 and 4 */

char invalid_pattern[200]; /* the last one that PCRE2 refused */

/* The ASCII look-alikes of code points (code page 20127), for t:urlDecodeUni; '#' means none. The
 * recommended configuration reads them from a file that the library's packages do not have. */
const struct {
    int first;
    const char *ascii;
} look_alikes[] = {
    {0x00a0, " !c#$Y|##Ca<#-R###23###.,1o>####AAAAAAACEEEEIIIIDNOOOOO#OUUUUY"},
    {0x00e0, "aaaaaaaceeeeiiii#nooooo#ouuuuy#yAaAaAaCcCcCcCcDdDdEeEeEeEeEeGgGg"},
    {0x0120, "GgGgHhHhIiIiIiIiIi##JjKk#LlLlLl##LlNnNnNn###OoOoOoOoRrRrRrSsSsSs"},
    {0x0160, "SsTtTtTtUuUuUuUuUuUuWwYyYZ#ZzZz#b########D#######Ff####I##l####O"},
    {0x01a0, "Oo#########t##TUu#####z"},
    {0x01cd, "AaIiOoUuUuUuUuUu#Aa####GgGgKkOoOo##j"},
    {0x0261, "g"},
    {0x02b9, "'\"#'#######^#^#'##`#_"},
    {0x02dc, "~"},
    {0x0300, "`#^~##########\""},
    {0x0331, "__"},
    {0x2000, "       #########--#--###'',#\"\"\"###.###.###########'##`###<>"},
    {0x2122, "T"},
};

void map_look_alikes(modsecurity::ConfigUnicodeMap &map)
{
    map.m_set = true;
    map.m_unicodeCodePage = 20127;
    map.m_unicodeMapTable = std::make_shared<modsecurity::UnicodeMapHolder>();
    for (const auto &run : look_alikes) {
        for (int i = 0; run.ascii[i] != '\0'; i++) {
            if (run.ascii[i] != '#') {
                map.m_unicodeMapTable->change(run.first + i, run.ascii[i]);
            }
        }
    }
}

std::string text_of(const ProtobufCBinaryData &bytes)
{
    return bytes.len == 0 ? "" : std::string(reinterpret_cast<char *>(bytes.data), bytes.len);
}

template <size_t size> void copy_printable(char (&out)[size], std::string_view text)
{
    size_t len = std::min(text.size(), size - 1);
    std::transform(text.begin(), text.begin() + len, out,
                   [](char c) { return c >= ' ' && c <= '~' ? c : '?'; });
    out[len] = '\0';
}

/* A message has a pointer to its rule in version 3.0.9 and a reference in 3.0.14. */
[[maybe_unused]] int64_t id_of(const RuleWithActions *rule)
{
    return rule->m_ruleId;
}

[[maybe_unused]] int64_t id_of(const RuleWithActions &rule)
{
    return rule.m_ruleId;
}

bool is_internal(const std::string &variable)
{
    return variable.rfind("TX:", 0) == 0 || variable.rfind("MATCHED_VAR", 0) == 0;
}

/* The variable that has just matched. The last rule of a chain often tests a copy; if the chain
 * matched only one part of the request, that is the original. */
std::string matched_variable(Transaction &transaction)
{
    const std::string &last = transaction.m_variableMatchedVarName.m_value;
    std::set<std::string> parts;
    for (const auto &earlier : transaction.m_variableMatchedVarsNames) {
        if (!is_internal(earlier.first)) {
            parts.insert(earlier.first);
        }
    }
    return is_internal(last) && parts.size() == 1 ? *parts.begin() : last;
}

struct waf_run {
    Transaction *transaction;
    waf_result *result;
};

void record_match(void *data, const void *rule_message)
{
    const auto *run = static_cast<waf_run *>(data);
    const auto *message = static_cast<const RuleMessage *>(rule_message);
    waf_result *result = run->result;
    auto id = static_cast<uint32_t>(id_of(message->m_rule));
    /* The last place is kept for the rule that denies. */
    uint32_t room = message->m_isDisruptive ? WAF_MATCHES_MAX : WAF_MATCHES_MAX - 1;
    if (id == 0 || result->count >= room ||
        std::any_of(result->matches, result->matches + result->count,
                    [id](const waf_match &match) { return match.rule == id; })) {
        return;
    }
    waf_match &match = result->matches[result->count++];
    match.rule = id;
    copy_printable(match.message, message->m_message);
    copy_printable(match.variable, matched_variable(*run->transaction));
    copy_printable(match.data, message->m_data);
}

bool is_denied(waf_run &run)
{
    const modsecurity::ModSecurityIntervention &intervention = run.transaction->m_it;
    if (intervention.disruptive == 0) {
        return false;
    }
    int status = intervention.status;
    run.result->status = status >= 400 && status <= 599 ? static_cast<uint32_t>(status) : 403;
    /* The library does not pass a denying rule to the callback. */
    for (const RuleMessage &message : run.transaction->m_rulesMessages) {
        if (message.m_isDisruptive) {
            record_match(&run, &message);
        }
    }
    return true;
}

/* The library compares the names of excluded variables byte by byte, so this adds the spellings
 * that rules and the request's headers use. */
std::set<std::string> spellings(const Skein__Waf__WafRuleExclusion &exclusion,
                                const Request &request)
{
    std::set<std::string> names(exclusion.variables, exclusion.variables + exclusion.n_variables);
    if (names.count("XML") != 0) {
        names.insert({"XML:/*", "XML://@*"});
    }
    for (size_t i = 0; i < exclusion.n_variables; i++) {
        std::string_view variable = exclusion.variables[i];
        std::string collection(variable.substr(0, variable.find(':')));
        for (size_t h = 0; collection.rfind("REQUEST_HEADERS", 0) == 0 && h < request.n_headers;
             h++) {
            std::string name = collection + ":" + text_of(request.headers[h]->name);
            if (variable == collection || strcasecmp(name.c_str(), exclusion.variables[i]) == 0) {
                names.insert(name);
            }
        }
    }
    return names;
}

/* Ranges and tags become IDs, because the library cannot exclude a variable from a range. */
void exclude(const waf_engine &engine, const Skein__Waf__WafRuleExclusion &exclusion,
             const Request &request, Transaction &transaction)
{
    std::vector<std::pair<uint32_t, uint32_t>> ranges(exclusion.n_rules);
    for (size_t i = 0; i < ranges.size(); i++) {
        waf_rule_range(exclusion.rules[i], &ranges[i].first, &ranges[i].second);
    }
    const std::vector<std::string> tags(exclusion.tags, exclusion.tags + exclusion.n_tags);
    const std::set<std::string> variables = spellings(exclusion, request);
    for (RuleWithActions *rule : engine.rules) {
        int64_t id = rule->m_ruleId;
        auto has_id = [id](const auto &range) { return range.first <= id && id <= range.second; };
        auto has_tag = [&](const std::string &tag) { return rule->containsTag(tag, &transaction); };
        if ((id >= WAF_SETTING_FIRST && id <= WAF_BASE_LAST) ||
            (std::none_of(ranges.begin(), ranges.end(), has_id) &&
             std::none_of(tags.begin(), tags.end(), has_tag))) {
            continue;
        }
        if (variables.empty()) {
            transaction.m_ruleRemoveById.push_back(static_cast<int>(id));
        }
        for (const std::string &variable : variables) {
            transaction.m_ruleRemoveTargetById.emplace_back(static_cast<int>(id), variable);
        }
    }
}

/* The base configuration in rules.c reads these variables. */
void apply_settings(const waf_engine &engine, const Request &request, Transaction &transaction)
{
    modsecurity::collection::Collection *tx = transaction.m_collections.m_tx_collection;
    if (request.has_level) {
        tx->storeOrUpdateFirst("skein_level", std::to_string(request.level));
    }
    if (request.has_threshold) {
        tx->storeOrUpdateFirst("skein_threshold", std::to_string(request.threshold));
    }
    if (request.body_truncated) {
        tx->storeOrUpdateFirst("skein_truncated", "1");
    }
    if (request.body.len != 0) {
        std::string_view body(reinterpret_cast<char *>(request.body.data), request.body.len);
        size_t first = body.find_first_not_of(" \t\r\n");
        bool is_json =
            first != std::string_view::npos && (body[first] == '{' || body[first] == '[');
        tx->storeOrUpdateFirst("skein_body", is_json ? "json" : "form");
    }
    if (request.method_allowed) {
        transaction.m_ruleRemoveById.push_back(METHOD_RULE);
    }
    if (request.has_parser) {
        transaction.m_ruleRemoveById.push_back(CONTENT_TYPE_RULE);
    }
    for (size_t i = 0; i < request.n_exclusions; i++) {
        exclude(engine, *request.exclusions[i], request, transaction);
    }
}

void add_header(const Request &request, const Skein__Waf__WafHeader &header,
                Transaction &transaction)
{
    const std::string name = text_of(header.name);
    const std::string value = text_of(header.value);
    char type[WAF_MULTIPART_TYPE_MAX];
    bool is_adapted = strcasecmp(name.c_str(), "Content-Type") == 0 &&
                      value.find('\0') == std::string::npos &&
                      waf_multipart_type(value.c_str(), request.body.data, request.body.len, type);
    transaction.addRequestHeader(name, is_adapted ? type : value);
}

/* Replaces the parser that the rules have chosen. Returns false if the library gets no body. */
bool use_parser_of_route(const Request &request, Transaction &transaction)
{
    transaction.m_requestBodyProcessor = transaction.m_requestBodyType = Transaction::UnknownFormat;
    switch (static_cast<int>(request.parser)) {
    case SKEIN__WAF__WAF_REQUEST__PARSER__Json:
        transaction.m_requestBodyProcessor = Transaction::JSONRequestBody;
        transaction.m_variableReqbodyProcessor.set("JSON", 0);
        return true;
    case SKEIN__WAF__WAF_REQUEST__PARSER__Xml:
        transaction.m_requestBodyProcessor = Transaction::XMLRequestBody;
        transaction.m_variableReqbodyProcessor.set("XML", 0);
        return true;
    case SKEIN__WAF__WAF_REQUEST__PARSER__Form:
        transaction.m_requestBodyType = Transaction::WWWFormUrlEncoded;
        transaction.m_variableReqbodyProcessor.set("URLENCODED", 0);
        return true;
    case SKEIN__WAF__WAF_REQUEST__PARSER__Text:
        transaction.addArgument("POST", "body", text_of(request.body), 0);
        return true;
    default:
        return false;
    }
}

void append_body(const Request &request, Transaction &transaction)
{
    waf_body_end end = {request.body.len, ""};
    if (request.body.len == 0 ||
        (request.has_parser && !use_parser_of_route(request, transaction))) {
        return;
    }
    const char *body = reinterpret_cast<char *>(request.body.data);
    if (transaction.m_requestBodyType == Transaction::MultiPartRequestBody) {
        waf_multipart_trim(&body, &end.len);
    }
    if (request.body_truncated) {
        if (transaction.m_requestBodyProcessor == Transaction::JSONRequestBody) {
            waf_end_json(body, &end);
        } else if (transaction.m_requestBodyProcessor == Transaction::XMLRequestBody) {
            waf_end_xml(body, &end);
        } else if (transaction.m_requestBodyType == Transaction::MultiPartRequestBody) {
            waf_end_multipart(body, &end);
        } else if (transaction.m_requestBodyType == Transaction::WWWFormUrlEncoded) {
            waf_end_form(body, &end);
        }
    }
    transaction.appendRequestBody(reinterpret_cast<const unsigned char *>(body), end.len);
    transaction.appendRequestBody(reinterpret_cast<unsigned char *>(end.suffix),
                                  strlen(end.suffix));
}

/* Before version 3.0.12, the library ends the path at an escaped question mark (CVE-2024-1019). */
void restore_path(const std::string &target, Transaction &transaction)
{
    const std::string raw = target.substr(0, target.find_first_of("?#"));
    if (strcasestr(raw.c_str(), "%3f") == nullptr) {
        return;
    }
    std::string path;
    for (size_t i = 0; i < raw.size(); i++) {
        bool is_escape = raw[i] == '%' && strspn(&raw[i + 1], "0123456789abcdefABCDEF") >= 2;
        path +=
            is_escape ? static_cast<char>(std::stoi(raw.substr(i + 1, 2), nullptr, 16)) : raw[i];
        i += is_escape ? 2 : 0;
    }
    transaction.m_variableRequestFilename.set(path, 0);
    transaction.m_variablePathInfo.set(path, 0);
    transaction.m_variableRequestBasename.set(path.substr(path.find_last_of("/\\") + 1), 0);
}

/* Rules for one host must match every spelling that its route serves. */
void normalize_server_name(Transaction &transaction)
{
    std::string &name = transaction.m_variableServerName.m_value;
    std::transform(name.begin(), name.end(), name.begin(),
                   [](unsigned char c) { return static_cast<char>(tolower(c)); });
    if (!name.empty() && name.back() == '.') {
        name.pop_back();
    }
}

/* The library silently drops the arguments beyond its limit. That is only safe while the rule
 * that denies such requests is active. */
bool denies_many_arguments(const Transaction &transaction)
{
    auto has = [](const auto &list, auto test) {
        return std::any_of(list.begin(), list.end(), test);
    };
    return !transaction.m_rules->m_exceptions.contains(ARGUMENTS_RULE) &&
           !has(transaction.m_ruleRemoveById, [](int id) { return id == ARGUMENTS_RULE; }) &&
           !has(transaction.m_ruleRemoveTargetById,
                [](const auto &target) { return target.first == ARGUMENTS_RULE; }) &&
           !has(transaction.m_ruleRemoveByIdRange, [](const auto &range) {
               return range.first <= ARGUMENTS_RULE && ARGUMENTS_RULE <= range.second;
           });
}

void run_phases(const Request &request, waf_run &run)
{
    Transaction &transaction = *run.transaction;
    auto &arguments_limit = transaction.m_rules->m_argumentsLimit;
    arguments_limit.m_set = false;
    transaction.processConnection(request.client_ip != nullptr ? request.client_ip : "0.0.0.0",
                                  static_cast<int>(request.client_port),
                                  request.server_ip != nullptr ? request.server_ip : "0.0.0.0",
                                  static_cast<int>(request.server_port));
    transaction.processURI(text_of(request.target).c_str(), request.method,
                           request.version != nullptr ? request.version : "1.1");
    restore_path(text_of(request.target), transaction);
    if (is_denied(run)) {
        return;
    }
    for (size_t i = 0; i < request.n_headers; i++) {
        add_header(request, *request.headers[i], transaction);
    }
    normalize_server_name(transaction);
    transaction.processRequestHeaders();
    if (is_denied(run)) {
        return;
    }
    arguments_limit.m_value = ARGUMENTS_MAX;
    arguments_limit.m_set = denies_many_arguments(transaction);
    append_body(request, transaction);
    if (!is_denied(run)) {
        transaction.processRequestBody();
        is_denied(run);
    }
}

int load(waf_engine &engine, const char *configuration, err_info *err)
{
    /* The layout of the library's classes changes between versions with the same soname. */
    if (engine.library.whoAmI().find("v" MODSECURITY_VERSION " ") == std::string::npos) {
        return err_set(err, RC_UNSUPPORTED, "built for ModSecurity v%s, but found %s; rebuild it",
                       MODSECURITY_VERSION, engine.library.whoAmI().c_str());
    }
    engine.library.setServerLogCb(record_match, modsecurity::RuleMessageLogProperty);
    int count = engine.set.load(configuration, "(base configuration)");
    if (invalid_pattern[0] != '\0') {
        copy_printable(err->text, std::string("invalid regular expression: ") + invalid_pattern);
        return RC_INVALID;
    }
    if (count < 0) {
        std::string error = engine.set.getParserError();
        error.erase(error.find_last_not_of(" \n") + 1);
        if (error.find("Rule id: 2000") != std::string::npos) {
            error += "; leave out modsecurity.conf, whose rules are built in as 200000 to 200099";
        }
        copy_printable(err->text, error);
        return RC_INVALID;
    }
    if (engine.set.m_secRuleEngine != modsecurity::RulesSetProperties::EnabledRuleEngine) {
        return err_set(err, RC_INVALID,
                       "SecRuleEngine must stay On; to only log, set a route's waf.mode to Detect");
    }
    if (engine.set.m_secRequestBodyAccess != modsecurity::RulesSetProperties::TrueConfigBoolean) {
        return err_set(err, RC_INVALID,
                       "SecRequestBodyAccess must stay On; a route's waf.bodyBytes limits bodies");
    }
    if (!engine.set.m_unicodeMapTable.m_set) {
        map_look_alikes(engine.set.m_unicodeMapTable);
    }
    for (int phase = 0; phase <= modsecurity::RequestBodyPhase; phase++) {
        for (const auto &any : engine.set.m_rulesSetPhases[phase]->m_rules) {
            if (auto *rule = dynamic_cast<RuleWithActions *>(any.get())) {
                engine.rules.push_back(rule);
            }
        }
    }
    return RC_OK;
}

} // namespace

/* libmodsecurity accepts a rule whose expression does not compile, and never matches it. This
 * function takes the place of PCRE2's in order to notice that. */
extern "C" void *pcre2_compile_8(const char *pattern, size_t len, uint32_t options, int *ret_error,
                                 size_t *ret_offset, void *context)
{
    static auto *const real =
        reinterpret_cast<decltype(&pcre2_compile_8)>(dlsym(RTLD_NEXT, "pcre2_compile_8"));
    void *code = real(pattern, len, options, ret_error, ret_offset, context);
    if (code == nullptr) {
        copy_printable(
            invalid_pattern,
            std::string_view(pattern, strnlen(pattern, std::min(len, sizeof(invalid_pattern)))));
    }
    return code;
}

int waf_engine_load(const char *configuration, waf_engine **ret_engine, err_info *err)
{
    try {
        *ret_engine = new waf_engine;
        return load(**ret_engine, configuration, err);
    } catch (const std::exception &exception) {
        return err_set(err, RC_INVALID, "libmodsecurity failed: %s", exception.what());
    }
}

size_t waf_engine_rule_count(const waf_engine *engine)
{
    return static_cast<size_t>(
        std::count_if(engine->rules.begin(), engine->rules.end(), [](const RuleWithActions *rule) {
            return rule->m_ruleId < WAF_BASE_FIRST || rule->m_ruleId > WAF_BASE_LAST;
        }));
}

bool waf_engine_check(waf_engine *engine, const Request *request, waf_result *ret_result)
{
    using modsecurity::collection::Collections;
    ret_result->status = 0;
    ret_result->count = 0;
    try {
        waf_run run = {nullptr, ret_result};
        /* Persistent collections would be shared by tenants and grow without bound, so each check
         * gets empty ones. Only this class can create a collection. */
        std::vector<std::unique_ptr<Collections>> owners;
        const std::unique_ptr<Transaction, void (*)(Transaction *)> transaction(
            msc_new_transaction(&engine->library, &engine->set, &run),
            modsecurity::msc_transaction_cleanup);
        Collections &all = transaction->m_collections;
        for (auto *collection :
             {&all.m_global_collection, &all.m_ip_collection, &all.m_session_collection,
              &all.m_user_collection, &all.m_resource_collection}) {
            owners.push_back(
                std::make_unique<Collections>(nullptr, nullptr, nullptr, nullptr, nullptr));
            *collection = owners.back()->m_tx_collection;
        }
        run.transaction = transaction.get();
        apply_settings(*engine, *request, *transaction);
        run_phases(*request, run);
        return true;
    } catch (...) {
        return false;
    }
}
