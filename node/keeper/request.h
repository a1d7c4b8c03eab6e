/*
 * What a node can ask of its keeper. This is the whole privileged interface, together with the
 * stream of node/vip/beat_mail.h.
 *
 * A request is one packet: the type, and that type's member of the union. Its first descriptor is a
 * packet socket, on which the keeper sends a struct keeper_response and which it then closes.
 */
#ifndef SKEIN_NODE_KEEPER_REQUEST_H
#define SKEIN_NODE_KEEPER_REQUEST_H

#include "node/vip/beat_thread.h"
#include "node/vip/command.h"
#include "node/vip/links/link_survey.h"

enum keeper_type {
    KEEPER_PING = 0,
    /* Starts the heartbeat thread with the descriptors of enum beat_fd. It has no response. */
    KEEPER_HEARTBEATS,
    /* These respond when their process has ended. To kill it, shut the socket down for writing. */
    KEEPER_ADDRESS_COMMAND,
    KEEPER_DNS_COMMAND,
    KEEPER_SUCCESSOR, /* the second descriptor is its end of the handoff channel */
    /* These read or change the network. */
    KEEPER_RULE_TRIAL,
    KEEPER_FLOWS,
    KEEPER_HANDSHAKES,
    KEEPER_COUNTERS,
    KEEPER_REMOVE_LEFTOVER,
    KEEPER_RESTORE_ARP,
    KEEPER_SURVEY_READ,
    KEEPER_SURVEY_SEND,
    KEEPER_OBSERVE,
    /* Each enlarges the buffers of a UDP socket, which is its last descriptor. */
    KEEPER_LISTENER_BUFFERS,
    KEEPER_FLOW_BUFFER, /* has no response, and no socket for one */
    KEEPER_TYPE_COUNT,
};

enum { KEEPER_TEXT_MAX = 256, KEEPER_COUNTERS_MAX = 128 };

struct keeper_address_event {
    struct addr address;
    int ifindex;
    uint64_t term;
    uint8_t is_gain;
    uint8_t is_anycast;
    char name[KEEPER_TEXT_MAX]; /* of the VirtualAddress */
    char interface[VIP_LINK_NAME_MAX + 1];
};

struct keeper_dns_update {
    uint8_t adds;
    char name[KEEPER_TEXT_MAX];
    char zone[KEEPER_TEXT_MAX];
    char value[KEEPER_TEXT_MAX];
    char provider[KEEPER_TEXT_MAX];
};

struct keeper_handshakes {
    struct addr address;
    struct steer_spread spread;
    uint64_t elapsed_ms;
};

struct keeper_counters {
    size_t count;
    struct addr addresses[KEEPER_COUNTERS_MAX];
};

struct keeper_arps {
    size_t count;
    struct guard_arp list[GUARD_ARPS_MAX];
};

struct keeper_survey {
    int ifindex;
    uint64_t self;
    uint64_t now_ms;
};

struct keeper_survey_hosts {
    int ifindex;
    size_t count;
    struct {
        struct addr address;
        uint64_t member;
    } list[LINK_SURVEY_HOSTS_MAX];
};

struct keeper_observation {
    int family;
    uint32_t mark;
};

struct keeper_request {
    uint64_t type;
    union {
        struct beat_identity heartbeats;
        struct keeper_address_event address_event;
        struct keeper_dns_update dns_update;
        struct addr address; /* of a trial, which uses only its family; of flows; of a leftover */
        struct keeper_handshakes handshakes;
        struct keeper_counters counters;
        struct keeper_arps arps;
        struct keeper_survey survey;
        struct keeper_survey_hosts survey_hosts;
        struct keeper_observation observation;
        int buffer_bytes;
    };
};

struct keeper_response {
    int rc;
    struct err_info err;
    union {
        struct program_result command;
        unsigned lacks;  /* of a ping: see vip_net_lacks */
        int wait_status; /* of the successor's first process, which forks and exits */
        bool flows[STEER_BUCKETS + 1];
        struct symptom_sample handshakes;
        struct keeper_count {
            uint64_t packets;
            uint64_t bytes;
        } counts[KEEPER_COUNTERS_MAX];
        bool was_on_loopback;
        struct link_survey survey; /* its descriptors are the keeper's */
        int arrived;               /* see udp_observer_read */
    };
};

/* The length of the packet, for a type below KEEPER_TYPE_COUNT. */
size_t keeper_request_len(uint64_t type);

#endif
