/*
 * Models the channels between nodes: handshakes, delay, retransmission, partitions and deadlines.
 */
#include "tests/sim/tier/model.h"

#include "gossip/net/frame.h"
#include "node/base/mem.h"

#include <string.h>

enum {
    WHEEL_MS = 512,
    RETRANSMIT_MS = 200,
    HANDSHAKE_MS = 5000,
    IDLE_MS = 30000,
    HEADER_BYTES = 22 + 32 + 20, /* TLS, TCP and IP */
};

enum packet_kind { PACKET_CONNECT, PACKET_OPEN, PACKET_DATA, PACKET_END };

struct packet {
    struct packet *next;
    enum packet_kind kind;
    uint64_t due_ms;
    size_t len;
    uint8_t bytes[];
};

/* One end of a connection. It is kept until the run ends. */
struct channel {
    struct model_node *node;
    struct channel *other;
    uint64_t no; /* 0: the node has not accepted it */
    uint64_t deadline_ms;
    bool is_inbound, is_open, has_ended;
    struct packet *first, *last; /* on their way to this end */
    struct channel *next_due, *next_ended, *next;
};

static struct channel *wheel[WHEEL_MS];
static struct channel *ended;
static struct channel *channels;

static void schedule(struct channel *channel, uint64_t due_ms)
{
    channel->next_due = wheel[due_ms % WHEEL_MS];
    wheel[due_ms % WHEEL_MS] = channel;
}

static void transmit(struct channel *to, enum packet_kind kind, const uint8_t *bytes, size_t len)
{
    struct packet *packet = mem_new(sizeof(*packet) + len);
    packet->kind = kind;
    packet->due_ms = model.now_ms + 1 + rng_below(&model.rng, model.latency_ms);
    packet->due_ms += rng_chance(&model.rng, model.loss) ? RETRANSMIT_MS : 0;
    packet->len = len;
    if (len != 0) {
        memcpy(packet->bytes, bytes, len);
    }
    if (to->first == NULL) {
        to->first = packet;
        schedule(to, packet->due_ms);
    } else {
        to->last->next = packet;
    }
    to->last = packet;
}

void channel_close(struct channel *channel)
{
    if (!channel->has_ended) {
        channel->has_ended = true;
        channel->next_ended = ended;
        ended = channel;
        transmit(channel->other, PACKET_END, NULL, 0);
    }
}

void channel_abort(struct channel *channel)
{
    channel_close(channel);
}

static void fail(struct channel *channel, const char *text)
{
    channel_close(channel);
    link_channel_ops.on_end(&channel->node->net, channel, CHANNEL_PEER_CLOSED, text);
}

static void receive(struct channel *channel, const struct packet *packet)
{
    struct gossip_net *net = &channel->node->net;
    channel->deadline_ms = model.now_ms + (packet->kind == PACKET_CONNECT ? HANDSHAKE_MS : IDLE_MS);
    switch (packet->kind) {
    case PACKET_CONNECT:
        link_on_accept(net, (struct stream *)channel);
        break;
    case PACKET_OPEN:
        if (!channel->is_inbound) {
            transmit(channel->other, PACKET_OPEN, NULL, 0);
        }
        channel->is_open = true;
        link_channel_ops.on_open(net, channel);
        break;
    case PACKET_DATA:
        ASSERT(link_channel_ops.on_msg(net, channel, packet->bytes, packet->len) == RC_OK);
        break;
    case PACKET_END:
        fail(channel, "closed by the peer");
        break;
    }
}

static void deliver(struct channel *channel)
{
    if (channel->node->is_stalled || channel->node->side != channel->other->node->side) {
        schedule(channel, model.now_ms + RETRANSMIT_MS);
        return;
    }
    while (channel->first != NULL && channel->first->due_ms <= model.now_ms) {
        struct packet *packet = channel->first;
        if (!channel->has_ended) {
            receive(channel, packet);
        }
        channel->first = packet->next;
        mem_free(packet);
    }
    if (channel->first != NULL) {
        schedule(channel, channel->first->due_ms);
    }
}

void network_step(void)
{
    for (struct channel **due = &wheel[model.now_ms % WHEEL_MS]; *due != NULL;) {
        struct channel *channel = *due;
        *due = channel->next_due;
        deliver(channel);
    }
    for (struct channel *at = channels; at != NULL && model.now_ms % 1000 == 0; at = at->next) {
        if (at->no != 0 && !at->has_ended && !at->node->is_stalled &&
            at->deadline_ms <= model.now_ms) {
            fail(at, "timed out");
        }
    }
    for (; ended != NULL; ended = ended->next_ended) {
        if (ended->no != 0) {
            link_channel_ops.on_gone(&ended->node->net, ended);
        }
    }
}

void network_free(void)
{
    while (channels != NULL) {
        struct channel *channel = channels;
        channels = channel->next;
        while (channel->first != NULL) {
            struct packet *packet = channel->first;
            channel->first = packet->next;
            mem_free(packet);
        }
        mem_free(channel);
    }
    memset(wheel, 0, sizeof(wheel));
}

static struct channel *add_channel(struct model_node *node)
{
    struct channel *channel = mem_new(sizeof(*channel));
    channel->node = node;
    channel->deadline_ms = model.now_ms + HANDSHAKE_MS;
    channel->next = channels;
    channels = channel;
    return channel;
}

struct channel *channel_connect(struct channel_env *env, uint64_t no, const struct addr *to,
                                uint64_t peer_id UNUSED, uint32_t key_id UNUSED)
{
    struct channel *client = add_channel(env->owner);
    struct channel *server = add_channel(&model.nodes[addr_port(to) - 1]);
    client->no = no;
    client->other = server;
    server->other = client;
    server->is_inbound = true;
    transmit(server, PACKET_CONNECT, NULL, 0);
    return client;
}

struct channel *channel_accept(struct channel_env *env UNUSED, uint64_t no, struct stream *stream)
{
    struct channel *channel = (struct channel *)stream;
    channel->no = no;
    transmit(channel->other, PACKET_OPEN, NULL, 0);
    return channel;
}

void stream_abandon(struct stream *stream)
{
    channel_close((struct channel *)stream);
}

void channel_send(struct channel *channel, const uint8_t *frame, size_t len)
{
    if (!channel->has_ended) {
        channel->node->sent_bytes += len + HEADER_BYTES;
        channel->node->sent_messages++;
        transmit(channel->other, PACKET_DATA, frame + FRAME_HEAD_BYTES, len - FRAME_HEAD_BYTES);
    }
}

uint64_t channel_no(const struct channel *channel)
{
    return channel->no;
}

uint64_t channel_peer_id(const struct channel *channel)
{
    return channel->other->node->net.config.self.id;
}

bool channel_is_inbound(const struct channel *channel)
{
    return channel->is_inbound;
}

bool channel_is_open(const struct channel *channel)
{
    return channel->is_open && !channel->has_ended;
}

bool channel_has_ended(const struct channel *channel)
{
    return channel->has_ended;
}

const struct addr *channel_addr(const struct channel *channel)
{
    return &channel->node->view[channel->other->node - model.nodes].addr;
}

uint32_t seal_key_of(const struct seal *seal UNUSED, uint64_t id UNUSED)
{
    return 0;
}

void net_part_closed(struct gossip_net *net)
{
    net->open_parts--;
}
