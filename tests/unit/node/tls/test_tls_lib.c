/*
 * tls_lib: whole handshakes in memory, between two libraries as two nodes have them: names, trust,
 * tickets in domains, client certificates, bytes split anywhere.
 */
#include "tests/support/unit.h"

#include "node/base/mem.h"
#include "node/tls/tls_impl.h"
#include "node/tls/tls_lib.h"
#include "node/tls/tls_lib_int.h"

#include <openssl/ssl.h>
#include <pthread.h>

enum { CIPHER_CAP = 200000, PLAIN_CAP = 100000 };

/* What a test has: certificates, policies, a ring, two nodes and a client. */
struct stage {
    struct tls_cert *cert;  /* of a.test and *.b.test */
    struct tls_cert *other; /* of c.test */
    struct tls_cert *mine;  /* a client's */
    char *ca;               /* that cert is checked with: itself */
    char *client_ca;
    struct tls_policy *policy, *asking, *requiring;
    struct ticket_ring *ring; /* of both nodes */
    struct tls_lib *nodes[2], *client;
    uint8_t domain[TLS_DIGEST_BYTES];
    const char *offer;  /* ALPN of the client; NULL: its own */
    const char *suites; /* of TLS 1.2, which it speaks only then; NULL: its own */
};

static const struct ticket_ring *ring_of(void *arg)
{
    return ((struct stage *)arg)->ring;
}

static struct tls_cert *make_cert(const char *const *names, size_t count, char **ret_chain)
{
    char *chain = NULL, *key = NULL;
    struct err_info err = {0};
    struct tls_cert *cert = NULL;
    assert_int_equal(tls_cert_generate(names, count, &chain, &key, &err), RC_OK);
    const struct tls_cert_source source = {.chain = chain, .key = key};
    assert_int_equal(tls_cert_read(&source, 1, &cert, &err), RC_OK);
    mem_free(key);
    *ret_chain = chain;
    return cert;
}

static struct ticket_key key_of(uint8_t seed, enum ticket_state state)
{
    struct ticket_key key = {.state = state};
    memset(key.name, seed, sizeof(key.name));
    memset(key.secret, seed + 1, sizeof(key.secret));
    return key;
}

static void set_ring(struct stage *stage, const struct ticket_key *keys, size_t count)
{
    ticket_ring_unref(stage->ring);
    stage->ring = keys != NULL ? ticket_ring_new(keys, count, 3600) : NULL;
}

static void begin(struct stage *stage)
{
    static const char *const names[] = {"a.test", "*.b.test"}, *const others[] = {"c.test"};
    struct err_info err = {0};
    char *chain = NULL;
    memset(stage, 0, sizeof(*stage));
    stage->cert = make_cert(names, 2, &stage->ca);
    stage->other = make_cert(others, 1, &chain);
    mem_free(chain);
    stage->mine = make_cert(NULL, 0, &stage->client_ca);
    struct tls_policy_spec spec = {.profile = TLS_PROFILE_INTERMEDIATE};
    assert_int_equal(tls_policy_new(&spec, &stage->policy, &err), RC_OK);
    spec.client_ca = stage->client_ca;
    spec.client_auth = TLS_CLIENT_AUTH_OPTIONAL;
    assert_int_equal(tls_policy_new(&spec, &stage->asking, &err), RC_OK);
    spec.client_auth = TLS_CLIENT_AUTH_REQUIRED;
    assert_int_equal(tls_policy_new(&spec, &stage->requiring, &err), RC_OK);
    const struct ticket_key key = key_of(1, TICKET_ACTIVE);
    set_ring(stage, &key, 1);
    const struct tls_lib_config config = {.tickets = ring_of, .arg = stage, .keylog_fd = -1};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(tls_lib_new(&config, &stage->nodes[i], &err), RC_OK);
    }
    const struct tls_lib_config plain = {.keylog_fd = -1};
    assert_int_equal(tls_lib_new(&plain, &stage->client, &err), RC_OK);
    memset(stage->domain, 7, sizeof(stage->domain));
}

static void end(struct stage *stage)
{
    for (size_t i = 0; i < 2; i++) {
        tls_lib_free(stage->nodes[i]);
    }
    tls_lib_free(stage->client);
    ticket_ring_unref(stage->ring);
    tls_policy_unref(stage->policy);
    tls_policy_unref(stage->asking);
    tls_policy_unref(stage->requiring);
    tls_cert_unref(stage->cert);
    tls_cert_unref(stage->other);
    tls_cert_unref(stage->mine);
    mem_free(stage->ca);
    mem_free(stage->client_ca);
}

/* One connection. */
struct pair {
    struct tls_engine *server, *client;
    struct buf to_client, to_server, server_plain, client_plain;
    size_t step; /* bytes handed over at once; 0: all */
};

static void open_pair(struct pair *pair, struct stage *stage, size_t node,
                      const struct tls_accept *accept, struct tls_target *target,
                      struct tls_resume *resume)
{
    struct err_info err = {0};
    memset(pair, 0, sizeof(*pair));
    buf_init(&pair->to_client, CIPHER_CAP);
    buf_init(&pair->to_server, CIPHER_CAP);
    buf_init(&pair->server_plain, PLAIN_CAP);
    buf_init(&pair->client_plain, PLAIN_CAP);
    assert_int_equal(
        tls_lib_accept(stage->nodes[node], accept, &pair->to_client, &pair->server, &err), RC_OK);
    assert_int_equal(
        tls_lib_connect(stage->client, target, resume, &pair->to_server, &pair->client, &err),
        RC_OK);
    if (stage->offer != NULL) {
        assert_int_equal(SSL_set_alpn_protos(tls_engine_ssl(pair->client),
                                             (const uint8_t *)stage->offer,
                                             (unsigned)strlen(stage->offer)),
                         0);
    }
    if (stage->suites != NULL) {
        SSL *ssl = tls_engine_ssl(pair->client);
        assert_int_equal(SSL_set_max_proto_version(ssl, TLS1_2_VERSION), 1);
        assert_int_equal(SSL_set_cipher_list(ssl, stage->suites), 1);
    }
    assert_int_equal(tls_engine_start(pair->client), RC_OK);
}

static void close_pair(struct pair *pair)
{
    tls_engine_free(pair->server);
    tls_engine_free(pair->client);
    buf_deinit(&pair->to_client);
    buf_deinit(&pair->to_server);
    buf_deinit(&pair->server_plain);
    buf_deinit(&pair->client_plain);
}

static int hand_over(struct buf *from, struct tls_engine *to, struct buf *plain, size_t step)
{
    int rc = RC_OK;
    while (from->len != 0 && rc == RC_OK) {
        size_t used = 0, len = step != 0 ? MIN(step, from->len) : from->len;
        rc = tls_engine_feed(to, (const uint8_t *)from->data, len, &used, plain);
        buf_drop(from, used);
    }
    return rc;
}

/* Until nothing moves any more. */
static void settle(struct pair *pair)
{
    for (int i = 0; i < 20 && (pair->to_client.len != 0 || pair->to_server.len != 0); i++) {
        if (hand_over(&pair->to_server, pair->server, &pair->server_plain, pair->step) != RC_OK) {
            buf_reset(&pair->to_server);
        }
        if (hand_over(&pair->to_client, pair->client, &pair->client_plain, pair->step) != RC_OK) {
            buf_reset(&pair->to_client);
        }
    }
}

static bool is_open(const struct pair *pair)
{
    return tls_engine_state(pair->server) == TLS_OPEN && tls_engine_state(pair->client) == TLS_OPEN;
}

/* A request and its answer, with which the ticket comes. */
static void talk(struct pair *pair)
{
    size_t used = 0;
    settle(pair);
    assert_true(is_open(pair));
    assert_int_equal(tls_engine_write(pair->client, "ping", 4, &used), RC_OK);
    settle(pair);
    assert_string_equal(pair->server_plain.data, "ping");
    assert_int_equal(tls_engine_write(pair->server, "pong", 4, &used), RC_OK);
    settle(pair);
    assert_string_equal(pair->client_plain.data, "pong");
}

static struct tls_target *target_of(const struct stage *stage, const char *name,
                                    enum tls_verify verify, struct tls_cert *mine)
{
    struct err_info err = {0};
    struct tls_target *target = NULL;
    const struct tls_target_spec spec = {
        .verify = verify, .ca = stage->ca, .server_name = name, .client_cert = mine};
    assert_int_equal(tls_target_new(&spec, &target, &err), RC_OK);
    return target;
}

static struct tls_accept plain_accept(const struct stage *stage)
{
    return (struct tls_accept){
        .policy = stage->policy, .cert = stage->cert, .domain = stage->domain};
}

/* Whole connections: does the next one resume? */
static bool connect_once(struct stage *stage, size_t node, const struct tls_accept *accept,
                         struct tls_target *target, struct tls_resume *resume)
{
    struct pair pair;
    open_pair(&pair, stage, node, accept, target, resume);
    talk(&pair);
    struct tls_facts server, client;
    tls_engine_facts(pair.server, &server);
    tls_engine_facts(pair.client, &client);
    assert_int_equal(server.resumed, client.resumed);
    close_pair(&pair);
    return server.resumed;
}

static void test_bytes_may_be_split_anywhere(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    const struct tls_accept accept = plain_accept(&stage);
    static const size_t steps[] = {0, 1, 7, 100};
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        struct pair pair;
        open_pair(&pair, &stage, 0, &accept, target, NULL);
        pair.step = steps[i];
        talk(&pair);
        struct tls_facts facts;
        tls_engine_facts(pair.server, &facts);
        assert_string_equal(facts.version, "TLSv1.3");
        assert_string_equal(facts.cipher, "TLS_AES_128_GCM_SHA256");
        tls_engine_end(pair.server);
        settle(&pair);
        assert_int_equal(tls_engine_state(pair.client), TLS_ENDED);
        close_pair(&pair);
    }
    tls_target_unref(target);
    end(&stage);
}

static void test_the_protocol_is_what_both_speak(void **state)
{
    static const struct {
        const char *offer;
        bool h2;
        const char *alpn; /* NULL: none, and no connection */
        const char *suites;
    } rows[] = {
        {NULL, true, "http/1.1", NULL},
        {"\x02h2\x08http/1.1", true, "h2", NULL},
        {"\x08http/1.1\x02h2", true, "h2", NULL},
        {"\x02h2\x08http/1.1", false, "http/1.1", NULL},
        {"\x02h2", true, "h2", NULL},
        {"\x02h2", false, NULL, NULL},
        {"\x02h3", true, NULL, NULL},
        {"\x02h2\x08http/1.1", true, "h2", "ECDHE+AESGCM"},
        {"\x02h2\x08http/1.1", true, "http/1.1", "ECDHE+AES:!AESGCM:!AESCCM:!SHA256:!SHA384"},
    };
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    struct tls_accept accept = plain_accept(&stage);
    struct err_info err = {0};
    const struct tls_policy_spec old = {.profile = TLS_PROFILE_OLD};
    assert_int_equal(tls_policy_new(&old, &accept.policy, &err), RC_OK);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct pair pair;
        struct tls_facts facts;
        stage.offer = rows[i].offer;
        stage.suites = rows[i].suites;
        accept.h2 = rows[i].h2;
        open_pair(&pair, &stage, 0, &accept, target, NULL);
        settle(&pair);
        assert_int_equal(is_open(&pair), rows[i].alpn != NULL);
        if (rows[i].alpn != NULL) {
            tls_engine_facts(pair.server, &facts);
            assert_string_equal(facts.alpn, rows[i].alpn);
            assert_int_equal(facts.h2, strcmp(rows[i].alpn, "h2") == 0);
        }
        close_pair(&pair);
    }
    tls_policy_unref(accept.policy);
    tls_target_unref(target);
    end(&stage);
}

/* All of a thread read and write by one BIO: handshakes that overlap, and one that breaks off. */
static void test_connections_do_not_mix(void **state)
{
    (void)state;
    struct stage stage;
    struct pair pairs[4];
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    const struct tls_accept accept = plain_accept(&stage);
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
        open_pair(&pairs[i], &stage, 0, &accept, target, NULL);
    }
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) { /* each is left in the middle */
        struct pair *pair = &pairs[i];
        assert_int_equal(hand_over(&pair->to_server, pair->server, &pair->server_plain, 0), RC_OK);
        assert_true(pair->to_client.len != 0);
    }
    close_pair(&pairs[0]);
    for (size_t i = ARRAY_LEN(pairs) - 1; i > 0; i--) {
        talk(&pairs[i]);
    }
    for (size_t i = 1; i < ARRAY_LEN(pairs); i++) {
        close_pair(&pairs[i]);
    }
    tls_target_unref(target);
    end(&stage);
}

static void *run_step(void *step)
{
    tls_step_run(step);
    return NULL;
}

/* Feeds the ClientHello, and has another thread run the step unless it is `skipped`. */
static int respond_in_a_step(struct pair *pair, bool skipped)
{
    size_t used = 0;
    pthread_t thread;
    assert_int_equal(hand_over(&pair->to_server, pair->server, &pair->server_plain, 0), RC_BUSY);
    struct tls_step *step = tls_step_begin(pair->server);
    if (!skipped) {
        assert_int_equal(pthread_create(&thread, NULL, run_step, step), 0);
        assert_int_equal(pthread_join(thread, NULL), 0);
    }
    assert_int_equal(pair->to_client.len, 0);
    tls_step_end(step);
    assert_int_equal(pair->to_client.len == 0, skipped);
    return tls_engine_feed(pair->server, NULL, 0, &used, &pair->server_plain);
}

static void test_only_full_handshakes_pause(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        struct stage stage;
        struct pair pair;
        struct tls_resume resume = {0};
        begin(&stage);
        stage.suites = i < 2 ? NULL : "ECDHE+AESGCM";
        struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
        struct tls_accept accept = plain_accept(&stage);
        accept.pauses = true;
        open_pair(&pair, &stage, 0, &accept, target, &resume);
        assert_int_equal(respond_in_a_step(&pair, i % 2 == 0), RC_OK);
        talk(&pair);
        close_pair(&pair);

        open_pair(&pair, &stage, 0, &accept, target, &resume);
        assert_int_equal(hand_over(&pair.to_server, pair.server, &pair.server_plain, 0), RC_OK);
        talk(&pair);
        close_pair(&pair);

        stage.suites = "ECDHE-RSA-AES128-GCM-SHA256"; /* the certificate has an ECDSA key */
        open_pair(&pair, &stage, 0, &accept, target, NULL);
        assert_int_equal(respond_in_a_step(&pair, i % 2 == 0), RC_PEER);
        assert_int_equal(hand_over(&pair.to_client, pair.client, &pair.client_plain, 0), RC_PEER);
        assert_int_equal(tls_engine_peer_alert(pair.client), SSL_AD_HANDSHAKE_FAILURE);
        close_pair(&pair);
        tls_resume_clear(&resume);
        tls_target_unref(target);
        end(&stage);
    }
}

static void test_trust(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    static const struct {
        const char *name;
        bool other; /* the server shows another certificate */
        enum tls_verify verify;
        bool good;
        const char *text;
    } rows[] = {
        {"a.test", false, TLS_VERIFY_FULL, true, ""},
        {"x.b.test", false, TLS_VERIFY_FULL, true, ""},
        {"b.test", false, TLS_VERIFY_FULL, false, "hostname mismatch"},
        {"10.0.0.1", false, TLS_VERIFY_FULL, false, "IP address mismatch"},
        {"wrong.test", false, TLS_VERIFY_CA_ONLY, true, ""},
        {"c.test", true, TLS_VERIFY_FULL, false, "self-signed certificate"},
        {"c.test", true, TLS_VERIFY_NONE, true, NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct tls_target *target = target_of(&stage, rows[i].name, rows[i].verify, NULL);
        struct tls_accept accept = plain_accept(&stage);
        accept.cert = rows[i].other ? stage.other : stage.cert;
        struct pair pair;
        open_pair(&pair, &stage, 0, &accept, target, NULL);
        settle(&pair);
        assert_int_equal(is_open(&pair), rows[i].good);
        if (rows[i].text != NULL) {
            assert_non_null(strstr(tls_engine_verify_text(pair.client), rows[i].text));
        }
        if (!rows[i].good) {
            assert_int_equal(tls_engine_state(pair.client), TLS_FAILED);
            assert_int_equal(tls_engine_state(pair.server), TLS_FAILED);
            assert_true(tls_engine_peer_alert(pair.server) > 0);
        }
        close_pair(&pair);
        tls_target_unref(target);
    }
    end(&stage);
}

static void test_a_ticket_of_one_node_resumes_on_another(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    const struct tls_accept accept = plain_accept(&stage);
    struct tls_resume resume = {0};
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    for (size_t i = 1; i <= 20; i++) { /* each ticket is used once */
        assert_true(connect_once(&stage, i % 2, &accept, target, &resume));
    }
    tls_resume_clear(&resume);
    assert_false(connect_once(&stage, 1, &accept, target, &resume));
    tls_resume_clear(&resume);
    tls_target_unref(target);
    end(&stage);
}

static void test_one_ticket_serves_connections_of_the_same_time(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    const struct tls_accept accept = plain_accept(&stage);
    struct tls_resume resume = {0};
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    struct pair pairs[3];
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
        open_pair(&pairs[i], &stage, i % 2, &accept, target, &resume);
    }
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
        struct tls_facts facts;
        talk(&pairs[i]);
        tls_engine_facts(pairs[i].client, &facts);
        assert_true(facts.resumed);
        close_pair(&pairs[i]);
    }
    tls_resume_clear(&resume);
    tls_target_unref(target);
    end(&stage);
}

static void test_domains_part(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    struct tls_accept accept = plain_accept(&stage), strange = plain_accept(&stage);
    uint8_t domain[TLS_DIGEST_BYTES] = {9};
    strange.domain = domain;
    struct tls_resume resume = {0};
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    assert_false(connect_once(&stage, 1, &strange, target, &resume));
    strange.domain = NULL; /* no tickets in either direction */
    tls_resume_clear(&resume);
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    assert_false(connect_once(&stage, 0, &strange, target, &resume));
    tls_resume_clear(&resume);
    assert_false(connect_once(&stage, 0, &strange, target, &resume));
    assert_null(resume.session);
    tls_target_unref(target);
    end(&stage);
}

static void test_the_life_of_a_key(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    const struct tls_accept accept = plain_accept(&stage);
    struct tls_resume resume = {0};
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    /* Another one is active: the old one opens still, and the new one seals. */
    const struct ticket_key both[] = {key_of(1, TICKET_RETIRING), key_of(2, TICKET_ACTIVE)};
    set_ring(&stage, both, 2);
    assert_true(connect_once(&stage, 0, &accept, target, &resume));
    set_ring(&stage, &both[1], 1);
    assert_true(connect_once(&stage, 1, &accept, target, &resume));
    /* A pending one opens what a node that is ahead has sealed. */
    const struct ticket_key pending[] = {key_of(2, TICKET_PENDING), key_of(3, TICKET_ACTIVE)};
    set_ring(&stage, pending, 2);
    assert_true(connect_once(&stage, 1, &accept, target, &resume));
    /* It is gone: a full handshake. */
    set_ring(&stage, &both[1], 1);
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    /* Nothing seals: it works without. */
    const struct ticket_key none = key_of(4, TICKET_PENDING);
    set_ring(&stage, &none, 1);
    tls_resume_clear(&resume);
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    assert_null(resume.session);
    set_ring(&stage, NULL, 0);
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    assert_null(resume.session);
    tls_target_unref(target);
    end(&stage);
}

static void test_clients_with_certificates(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *with = target_of(&stage, "a.test", TLS_VERIFY_FULL, stage.mine);
    struct tls_target *foreign = target_of(&stage, "a.test", TLS_VERIFY_FULL, stage.other);
    struct tls_target *without = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    const struct {
        struct tls_policy *policy;
        struct tls_target *target;
        bool good, shown;
    } rows[] = {
        {stage.asking, with, true, true},         {stage.asking, without, true, false},
        {stage.asking, foreign, false, false},    {stage.requiring, with, true, true},
        {stage.requiring, without, false, false},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct tls_accept accept = plain_accept(&stage);
        accept.policy = rows[i].policy;
        struct pair pair;
        open_pair(&pair, &stage, 0, &accept, rows[i].target, NULL);
        settle(&pair);
        assert_int_equal(is_open(&pair), rows[i].good);
        struct tls_peer peer;
        assert_int_equal(rows[i].good && tls_engine_peer(pair.server, &peer), rows[i].shown);
        if (rows[i].shown) {
            assert_string_equal(peer.common_name, "skein default");
            assert_string_equal(peer.subject, "CN=skein default,O=Skein");
            assert_string_equal(peer.fingerprint, tls_cert_info(stage.mine)->fingerprint);
            struct buf der;
            buf_init(&der, 10000);
            assert_true(tls_engine_peer_der(pair.server, &der));
            assert_memory_equal(der.data, "MII", 3);
            buf_deinit(&der);
        }
        close_pair(&pair);
    }
    tls_target_unref(with);
    tls_target_unref(foreign);
    tls_target_unref(without);
    end(&stage);
}

static void test_large_data_and_full_buffers(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    const struct tls_accept accept = plain_accept(&stage);
    struct pair pair;
    open_pair(&pair, &stage, 0, &accept, target, NULL);
    settle(&pair);
    enum { BYTES = 1000000 };
    char *bytes = mem_new(BYTES);
    for (size_t i = 0; i < BYTES; i++) {
        bytes[i] = (char)(i * 7 + i / 256);
    }
    size_t sent = 0, seen = 0;
    while (seen < BYTES) {
        size_t used = 0;
        int rc = tls_engine_write(pair.server, bytes + sent, BYTES - sent, &used);
        assert_true(rc == RC_OK || rc == RC_FULL);
        sent += used;
        while (pair.to_client.len != 0) {
            rc = hand_over(&pair.to_client, pair.client, &pair.client_plain, 0);
            assert_true(rc == RC_OK || rc == RC_FULL);
            assert_memory_equal(pair.client_plain.data, bytes + seen, pair.client_plain.len);
            seen += pair.client_plain.len;
            buf_reset(&pair.client_plain);
        }
        size_t none = 0; /* what was decrypted before room ran out */
        assert_int_equal(tls_engine_feed(pair.client, NULL, 0, &none, &pair.client_plain), RC_OK);
        assert_memory_equal(pair.client_plain.data, bytes + seen, pair.client_plain.len);
        seen += pair.client_plain.len;
        buf_reset(&pair.client_plain);
    }
    assert_int_equal(seen, BYTES);
    mem_free(bytes);
    close_pair(&pair);
    tls_target_unref(target);
    end(&stage);
}

/* Of a client that knows no more than TLS 1.2. */
static bool connect_12(struct stage *stage, size_t node, const struct tls_accept *accept,
                       struct tls_target *target, struct tls_resume *resume)
{
    struct err_info err = {0};
    struct pair pair = {0};
    open_pair(&pair, stage, node, accept, target, NULL);
    tls_engine_free(pair.client); /* anew, older */
    buf_reset(&pair.to_server);
    assert_int_equal(
        tls_lib_connect(stage->client, target, resume, &pair.to_server, &pair.client, &err), RC_OK);
    assert_int_equal(SSL_set_max_proto_version(tls_engine_ssl(pair.client), TLS1_2_VERSION), 1);
    assert_int_equal(tls_engine_start(pair.client), RC_OK);
    talk(&pair);
    struct tls_facts facts;
    tls_engine_facts(pair.server, &facts);
    assert_string_equal(facts.version, "TLSv1.2");
    close_pair(&pair);
    return facts.resumed;
}

static void test_tls12_resumes(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    const struct tls_accept accept = plain_accept(&stage);
    struct tls_accept strange = accept;
    uint8_t domain[TLS_DIGEST_BYTES] = {9};
    strange.domain = domain;
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    struct tls_resume resume = {0};
    assert_false(connect_12(&stage, 0, &accept, target, &resume));
    assert_true(connect_12(&stage, 0, &accept, target, &resume));
    assert_true(connect_12(&stage, 1, &accept, target, &resume));
    const struct ticket_key both[] = {key_of(1, TICKET_RETIRING), key_of(2, TICKET_ACTIVE)};
    set_ring(&stage, both, 2);
    assert_true(connect_12(&stage, 1, &accept, target, &resume)); /* and gets a new ticket */
    set_ring(&stage, &both[1], 1);
    assert_true(connect_12(&stage, 0, &accept, target, &resume));
    assert_false(connect_12(&stage, 0, &strange, target, &resume));
    tls_resume_clear(&resume);
    tls_target_unref(target);
    end(&stage);
}

static void test_resumption_parses_no_certificate(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    const struct tls_accept accept = plain_accept(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    struct tls_resume resume = {0};
    assert_false(connect_once(&stage, 0, &accept, target, &resume));
    assert_true(connect_once(&stage, 1, &accept, target, &resume));
    tls_resume_clear(&resume);
    assert_false(connect_12(&stage, 0, &accept, target, &resume));
    assert_true(connect_12(&stage, 1, &accept, target, &resume));
    assert_int_equal(stage.nodes[0]->parsed, 1);
    assert_int_equal(stage.nodes[1]->parsed, 0);
    tls_resume_clear(&resume);
    tls_target_unref(target);
    end(&stage);
}

static void test_an_unusable_certificate_is_an_internal_failure(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    const struct tls_accept accept = plain_accept(&stage);
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    stage.cert->pairs[0].key[0] ^= 0xff;
    struct pair pair;
    open_pair(&pair, &stage, 0, &accept, target, NULL);
    settle(&pair);
    assert_int_equal(tls_engine_failure(pair.server), TLS_FAILURE_INTERNAL);
    assert_int_equal(tls_engine_peer_alert(pair.client), SSL_AD_INTERNAL_ERROR);
    close_pair(&pair);
    tls_target_unref(target);
    end(&stage);
}

static void test_caches_are_bounded(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct err_info err = {0};
    struct tls_lib *lib = NULL;
    const struct tls_lib_config config = {.certs_max = 1, .contexts_max = 1, .keylog_fd = -1};
    assert_int_equal(tls_lib_new(&config, &lib, &err), RC_OK);
    tls_lib_free(stage.nodes[0]);
    stage.nodes[0] = lib;
    struct tls_target *target = target_of(&stage, "a.test", TLS_VERIFY_FULL, NULL);
    struct tls_target *any = target_of(&stage, "c.test", TLS_VERIFY_NONE, NULL);
    struct tls_accept first = plain_accept(&stage), second = plain_accept(&stage);
    second.cert = stage.other;
    second.policy = stage.asking;
    struct pair open[2]; /* what is dropped serves on where it is in use */
    for (size_t i = 0; i < 4; i++) {
        open_pair(&open[0], &stage, 0, &first, target, NULL);
        open_pair(&open[1], &stage, 0, &second, any, NULL);
        talk(&open[0]);
        talk(&open[1]);
        close_pair(&open[0]);
        close_pair(&open[1]);
    }
    assert_int_equal(lib->parsed, 8); /* there is room for one: each time anew */
    for (size_t i = 0; i < 4; i++) {
        open_pair(&open[0], &stage, 1, &first, target, NULL);
        open_pair(&open[1], &stage, 1, &second, any, NULL);
        talk(&open[0]);
        talk(&open[1]);
        close_pair(&open[0]);
        close_pair(&open[1]);
    }
    assert_int_equal(stage.nodes[1]->parsed, 2); /* once each, at first use */
    tls_target_unref(target);
    tls_target_unref(any);
    end(&stage);
}

static void test_the_context_of_a_freed_policy_goes_with_the_next_new_one(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    struct tls_lib *lib = stage.nodes[0];
    const SSL_CTX *kept = tls_lib_server(lib, stage.asking, false);
    for (uint32_t depth = 1; depth <= 5; depth++) {
        const struct tls_policy_spec spec = {
            .client_auth = TLS_CLIENT_AUTH_REQUIRED, .client_ca = stage.ca, .verify_depth = &depth};
        struct tls_policy *policy = NULL;
        assert_int_equal(tls_policy_new(&spec, &policy, NULL), RC_OK);
        assert_non_null(tls_lib_server(lib, policy, false));
        assert_int_equal(lib->servers.count, 2);
        tls_policy_unref(policy);
    }
    assert_ptr_equal(tls_lib_server(lib, stage.asking, false), kept);
    end(&stage);
}

static void test_freed_certificates_and_targets_go_with_the_next_new_one(void **state)
{
    (void)state;
    struct stage stage;
    begin(&stage);
    assert_non_null(tls_lib_cert(stage.nodes[0], stage.other));
    static const char *const names[] = {"a.test", "b.test", "c.test", "d.test"};
    for (size_t i = 0; i < 4; i++) {
        char *chain = NULL;
        struct tls_accept accept = plain_accept(&stage);
        accept.cert = make_cert(&names[i], 1, &chain);
        struct tls_target *target = target_of(&stage, names[i], TLS_VERIFY_NONE, NULL);
        struct pair pair;
        open_pair(&pair, &stage, 0, &accept, target, NULL);
        talk(&pair);
        close_pair(&pair);
        assert_int_equal(stage.nodes[0]->certs.count, 2);
        assert_int_equal(stage.client->clients.count, 1);
        tls_target_unref(target);
        tls_cert_unref(accept.cert);
        mem_free(chain);
    }
    assert_non_null(tls_lib_cert(stage.nodes[0], stage.other));
    assert_int_equal(stage.nodes[0]->parsed, 5); /* the one that still exists was parsed once */
    end(&stage);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_bytes_may_be_split_anywhere),
        cmocka_unit_test(test_the_protocol_is_what_both_speak),
        cmocka_unit_test(test_connections_do_not_mix),
        cmocka_unit_test(test_only_full_handshakes_pause),
        cmocka_unit_test(test_trust),
        cmocka_unit_test(test_a_ticket_of_one_node_resumes_on_another),
        cmocka_unit_test(test_one_ticket_serves_connections_of_the_same_time),
        cmocka_unit_test(test_domains_part),
        cmocka_unit_test(test_the_life_of_a_key),
        cmocka_unit_test(test_clients_with_certificates),
        cmocka_unit_test(test_large_data_and_full_buffers),
        cmocka_unit_test(test_tls12_resumes),
        cmocka_unit_test(test_resumption_parses_no_certificate),
        cmocka_unit_test(test_an_unusable_certificate_is_an_internal_failure),
        cmocka_unit_test(test_caches_are_bounded),
        cmocka_unit_test(test_the_context_of_a_freed_policy_goes_with_the_next_new_one),
        cmocka_unit_test(test_freed_certificates_and_targets_go_with_the_next_new_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
