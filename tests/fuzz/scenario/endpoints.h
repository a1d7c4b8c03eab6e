/*
 * The HTTP/1.1 endpoints of a scenario, which respond only when the script says so. They assert
 * that each request is well-formed and has its own body, and that no POST arrives twice.
 */
#ifndef SKEIN_TESTS_FUZZ_SCENARIO_ENDPOINTS_H
#define SKEIN_TESTS_FUZZ_SCENARIO_ENDPOINTS_H

#include "node/base/defs.h"

/* Endpoint N listens on PORT_ENDPOINT + N. */
enum { ENDPOINTS_MAIN = 3, ENDPOINT_FALLBACK = 3, ENDPOINT_MIRROR = 4, ENDPOINTS = 5 };

enum reaction {
    REACT_SERVE,
    REACT_FAIL,
    REACT_RESET,
    REACT_CLOSE,
    REACT_SERVE_AND_CLOSE,
    REACT_BEGIN_BODY, /* a later REACT_SERVE or REACT_FAIL sends the rest */
    REACT_BEGIN_CHUNKS,
    REACT_INTERIM,
    REACT_GARBAGE,
    REACTIONS,
};

enum condition {
    CONDITION_UP,
    CONDITION_CRASHED,  /* it resets its connections and refuses new ones */
    CONDITION_REFUSING, /* its connections stay */
    CONDITION_SILENT,   /* connects get no reply */
    CONDITIONS,
};

/* Reacts to one of the unanswered requests, which count from 0 in the order of their arrival. */
void endpoints_react(unsigned position, enum reaction reaction);
void endpoints_set_condition(unsigned index, enum condition condition);

/* Accepts, sends and receives. Returns true after progress. */
bool endpoints_step(void);
/* The largest number of unanswered requests at one of the main endpoints. */
size_t endpoints_peak_load(void);
/* Closes all connections, and lets every endpoint listen. */
void endpoints_reset(void);
/* Forgets which requests have arrived. */
void endpoints_forget(void);

#endif
