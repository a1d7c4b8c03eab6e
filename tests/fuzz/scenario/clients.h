/*
 * The clients of a scenario. They assert that each response is well-formed, complete unless it is
 * aborted, and meant for their request.
 */
#ifndef SKEIN_TESTS_FUZZ_SCENARIO_CLIENTS_H
#define SKEIN_TESTS_FUZZ_SCENARIO_CLIENTS_H

#include "node/base/defs.h"

enum {
    CLIENTS = 6,
    CLIENTS_HTTP1 = 4, /* the others speak HTTP/2 */
    REQUESTS_MAX = 64,
    REQUEST_KINDS = 10,
};

enum departure { LEAVE_RESET, LEAVE_HALF_CLOSE, LEAVE_CANCEL_STREAM, DEPARTURES };

/* Connects if necessary. On a busy connection, the request is pipelined or multiplexed. */
void client_request(unsigned index, unsigned kind);
/* Sends the rest of the oldest request whose body is incomplete. */
void client_finish_body(unsigned index);
void client_leave(unsigned index, enum departure how);

/* Sends and receives. Returns true after progress. */
bool clients_step(void);
/* The requests that have neither a complete response nor been aborted. */
size_t clients_waiting(void);
/* The complete responses from endpoints, over all inputs. */
size_t clients_served(void);
/* Closes all connections. */
void clients_reset(void);
/* Forgets the requests, when the node has none of them any more. */
void clients_forget(void);

/* The length of the body of the request whose path is "/ID". */
size_t request_body_bytes(unsigned id);

#endif
