/*
 * The set of blocked subjects, and signal stacks. A subject never moves to another slot, so readers
 * need no lock.
 */
#include "node/base/crash_subject.h"

#include "node/base/mem.h"

#include <signal.h>

enum { SIGNAL_STACK_BYTES = 64 * 1024 };

_Thread_local volatile uint64_t crash_thread_subject;
_Atomic size_t crash_blocked_slots; /* the slots beyond this number are free */

static _Atomic uint64_t blocked[CRASH_BLOCKED_MAX]; /* 0: free */

bool crash_find_blocked(uint64_t subject)
{
    size_t slots = crash_blocked_slots;
    for (size_t i = 0; i < slots && subject != 0; i++) {
        if (blocked[i] == subject) {
            return true;
        }
    }
    return false;
}

static bool contains(const uint64_t *subjects, size_t count, uint64_t subject)
{
    for (size_t i = 0; i < count; i++) {
        if (subjects[i] == subject) {
            return true;
        }
    }
    return false;
}

void crash_set_blocked(const uint64_t *subjects, size_t count)
{
    size_t slots = 0;
    for (size_t i = 0; i < CRASH_BLOCKED_MAX; i++) {
        if (contains(subjects, count, blocked[i])) {
            slots = i + 1;
        } else {
            blocked[i] = 0;
        }
    }
    crash_blocked_slots = slots;
    for (size_t i = 0, slot = 0; i < count && slot < CRASH_BLOCKED_MAX;) {
        if (blocked[slot] != 0) {
            slot++;
        } else if (!crash_find_blocked(subjects[i++])) {
            blocked[slot] = subjects[i - 1];
            crash_blocked_slots = slots = MAX(slots, slot + 1);
        }
    }
}

void *crash_stack_begin(void)
{
    stack_t stack = {0};
    if (sigaltstack(NULL, &stack) != 0 || (stack.ss_flags & SS_DISABLE) == 0) {
        return NULL; /* a sanitizer has installed its own */
    }
    /* The memory is not zeroed, so its pages stay unused until a crash. */
    stack =
        (stack_t){.ss_sp = mem_grow(NULL, SIGNAL_STACK_BYTES, 1), .ss_size = SIGNAL_STACK_BYTES};
    (void)sigaltstack(&stack, NULL); /* on failure, only a stack overflow goes unrecorded */
    return stack.ss_sp;
}

void crash_stack_end(void *stack)
{
    if (stack != NULL) {
        (void)sigaltstack(&(const stack_t){.ss_flags = SS_DISABLE}, NULL);
        mem_free(stack);
    }
}
