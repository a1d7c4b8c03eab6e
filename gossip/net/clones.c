/*
 * A message has a fixed size. Numbers are big-endian, and texts end with NUL:
 *
 *   kind 1 | step 1 | yielded 1 | nonce 8 | echo 8 | seniority 8 | instance 8 | name | address |
 * target
 */
#include "gossip/net/clones.h"

#include "gossip/core/catchup.h"
#include "gossip/core/generation.h"
#include "gossip/core/message.h"
#include "node/base/byte_order.h"
#include "node/base/rng.h"

#include <string.h>

enum {
    AT_NAME = 35,
    AT_ADDR = AT_NAME + GOSSIP_NAME_MAX,
    AT_TARGET = AT_ADDR + ADDR_TEXT_MAX,
    LAST_STEP = 3, /* by then each side has the other's proof and decision */
    NONCE_PERIOD_MS = 2000,
    SENT_MAX = 256, /* in one such period */
    HOLD_MS = 1000,
    MOVE_LIFE_MS = 10000,
};

/* The numbers are on the wire. */
enum clone_kind {
    CLONE_HINT = 1,  /* from a peer: it knows the recipient's identity at `target` */
    CLONE_CHECK = 2, /* from a holder of the recipient's identity, directly or through a peer */
    CLONE_RELAY = 3, /* to a peer: pass this on to `target` as a check */
};

struct clone_message {
    uint8_t kind;
    uint8_t step;
    bool has_yielded;
    uint64_t nonce;
    uint64_t echo;
    uint64_t seniority;
    uint64_t instance;
    struct clone_original sender;
    struct addr target;
};

/* ---- messages ---- */

static void send_message(struct clones *clones, const struct addr *to, uint64_t to_id,
                         const struct clone_message *message)
{
    uint8_t body[CLONE_MESSAGE_BYTES] = {message->kind, message->step, message->has_yielded};
    put_be64(body + 3, message->nonce);
    put_be64(body + 11, message->echo);
    put_be64(body + 19, message->seniority);
    put_be64(body + 27, message->instance);
    memcpy(body + AT_NAME, message->sender.name, GOSSIP_NAME_MAX);
    (void)addr_format(&message->sender.addr, (char *)body + AT_ADDR);
    (void)addr_format(&message->target, (char *)body + AT_TARGET);
    clones->send(clones->ctx, to, to_id, body, sizeof(body));
}

static bool read_address(const uint8_t *text, struct addr *ret_addr)
{
    return text[ADDR_TEXT_MAX - 1] == 0 && addr_parse((const char *)text, ret_addr, NULL) == RC_OK;
}

/* A later version may append fields. */
static bool read_message(const uint8_t *body, size_t len, struct clone_message *ret_message)
{
    if (len < CLONE_MESSAGE_BYTES) {
        return false;
    }
    *ret_message = (struct clone_message){
        .kind = body[0],
        .step = body[1],
        .has_yielded = body[2] != 0,
        .nonce = get_be64(body + 3),
        .echo = get_be64(body + 11),
        .seniority = get_be64(body + 19),
        .instance = get_be64(body + 27),
    };
    memcpy(ret_message->sender.name, body + AT_NAME, GOSSIP_NAME_MAX - 1);
    return read_address(body + AT_ADDR, &ret_message->sender.addr) &&
           read_address(body + AT_TARGET, &ret_message->target);
}

/* ---- this node's identity ---- */

static const struct gossip_member *own_member(const struct clones *clones)
{
    return gossip_member_at(clones->core, 0);
}

static void update_nonces(struct clones *clones, uint64_t now_ms)
{
    uint64_t period = now_ms / NONCE_PERIOD_MS;
    if (clones->nonces[0] == 0 || period != clones->nonce_period) {
        clones->nonces[1] = period == clones->nonce_period + 1 ? clones->nonces[0] : 0;
        clones->nonces[0] = rng_secret_u64() | 1;
        clones->nonce_period = period;
        clones->sent = 0;
    }
}

/* It never falls, so processes cannot yield to each other in a circle. */
static uint64_t seniority(const struct clones *clones, uint64_t now_ms)
{
    enum catchup_state state = gossip_catchup_state(own_member(clones));
    uint64_t has_served = state == CATCHUP_CURRENT || state == CATCHUP_BEHIND;
    return has_served << 63 | (now_ms - clones->started_ms) / 1000;
}

/* Completes a message that has step, echo and target. A peer's id as `to_id` makes it the relay. */
static void send_check(struct clones *clones, const struct addr *to, uint64_t to_id,
                       struct clone_message message, uint64_t now_ms)
{
    const struct gossip_member *self = own_member(clones);
    if (self->state == MEMBER_LEFT) {
        return; /* a node that stops claims nothing */
    }
    message.kind = to_id == self->id ? CLONE_CHECK : CLONE_RELAY;
    message.has_yielded = clones->has_yielded;
    message.nonce = clones->nonces[0];
    message.seniority = seniority(clones, now_ms);
    message.instance = clones->instance;
    message.sender.addr = self->addr;
    memcpy(message.sender.name, self->name, GOSSIP_NAME_MAX);
    send_message(clones, to, to_id, &message);
}

void clones_check(struct clones *clones, const struct addr *addr, struct gossip_now now)
{
    update_nonces(clones, now.mono_ms);
    if (clones->sent++ < SENT_MAX) {
        send_check(clones, addr, own_member(clones)->id, (struct clone_message){.target = *addr},
                   now.mono_ms);
    }
}

/* The other process has proved that it is running now. */
static void decide(struct clones *clones, const struct clone_message *other, struct gossip_now now)
{
    uint64_t own = seniority(clones, now.mono_ms);
    bool is_junior =
        own != other->seniority ? own < other->seniority : clones->instance < other->instance;
    clones->contested_until_ms = now.mono_ms + HOLD_MS;
    if (other->has_yielded) {
        gossip_keep_identity(clones->core, now);
    } else if (is_junior) {
        clones->has_yielded = true;
        clones->original = other->sender;
        gossip_yield_identity(clones->core);
    }
}

static void on_check(struct clones *clones, const struct addr *from, uint64_t from_id,
                     const struct clone_message *message, struct gossip_now now)
{
    if (message->instance == clones->instance) {
        return; /* the address leads back to this process */
    }
    bool is_fresh = message->echo != 0 &&
                    (message->echo == clones->nonces[0] || message->echo == clones->nonces[1]);
    if (is_fresh && !clones->has_yielded) {
        decide(clones, message, now);
    }
    if (message->step < LAST_STEP && (is_fresh || clones->sent++ < SENT_MAX)) {
        const struct clone_message reply = {.step = (uint8_t)(message->step + 1),
                                            .echo = message->nonce,
                                            .target = message->sender.addr};
        send_check(clones, from, from_id, reply, now.mono_ms);
    }
}

void clones_receive(struct clones *clones, const struct addr *from, uint64_t from_id,
                    const uint8_t *body, size_t len, struct gossip_now now)
{
    struct clone_message message;
    if (!read_message(body, len, &message)) {
        return;
    }
    update_nonces(clones, now.mono_ms);
    bool is_from_peer = from_id != own_member(clones)->id;
    if (message.kind == CLONE_CHECK) {
        on_check(clones, from, from_id, &message, now);
    } else if (message.kind == CLONE_RELAY && is_from_peer) {
        message.kind = CLONE_CHECK;
        send_message(clones, &message.target, from_id, &message);
    } else if (message.kind == CLONE_HINT && is_from_peer) {
        clones_check(clones, &message.target, now);
        send_check(clones, from, from_id, (struct clone_message){.target = message.target},
                   now.mono_ms);
    }
}

/* ---- the identities of peers ---- */

/* Returns NULL if the table is full. */
static const struct clone_move *note_move(struct clones *clones, const struct gossip_member *member,
                                          const struct addr *claimed, uint64_t now_ms)
{
    struct clone_move *unused = NULL;
    for (struct clone_move *move = clones->moves; move < clones->moves + CLONE_MOVES_MAX; move++) {
        if (move->id == 0 || now_ms >= move->since_ms + MOVE_LIFE_MS) {
            unused = move;
        } else if (move->id == member->id && addr_compare(&move->known, &member->addr) == 0 &&
                   addr_compare(&move->claimed, claimed) == 0) {
            return move;
        }
    }
    if (unused != NULL) {
        *unused = (struct clone_move){member->id, member->addr, *claimed, now_ms};
        clones->contested_until_ms = now_ms + HOLD_MS;
    }
    return unused;
}

/* A peer of version 0.3 sends no hints, but it repeats what a clone has told it. */
static void check_beliefs(struct clones *clones, const struct gossip_msg *msg,
                          struct gossip_now now)
{
    const struct gossip_member *self = own_member(clones);
    for (size_t i = 0; i < msg->part_count; i++) {
        const struct gossip_belief *belief = msg->parts[i].belief;
        if (msg->parts[i].kind == PART_BELIEF && belief->id == self->id &&
            addr_port(&belief->addr) != 0 &&
            (addr_compare(&belief->addr, &self->addr) != 0 ||
             belief->generation > self->generation || belief->incarnation > self->incarnation)) {
            clones_check(clones, &belief->addr, now);
        }
    }
}

bool clones_admit(struct clones *clones, const struct addr *from, const struct gossip_msg *msg,
                  struct gossip_now now)
{
    if (clones->has_yielded) {
        return false;
    }
    check_beliefs(clones, msg, now);
    const struct gossip_member *member =
        msg->sender != NULL ? gossip_identity_holder(clones->core, msg->sender->id) : NULL;
    if (member == NULL || addr_port(&msg->sender->addr) == 0 ||
        addr_compare(&member->addr, &msg->sender->addr) == 0) {
        return true;
    }
    const struct clone_message hint = {
        .kind = CLONE_HINT, .sender.addr = own_member(clones)->addr, .target = member->addr};
    send_message(clones, from != NULL ? from : &msg->sender->addr, member->id, &hint);
    const struct clone_move *move = note_move(clones, member, &msg->sender->addr, now.mono_ms);
    return move == NULL || now.mono_ms >= move->since_ms + HOLD_MS;
}

bool clones_are_suspected(const struct clones *clones, uint64_t now_ms)
{
    return clones->has_yielded || now_ms < clones->contested_until_ms;
}
