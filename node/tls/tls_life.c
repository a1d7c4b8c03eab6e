/* See tls_life.h. */
#include "node/tls/tls_life.h"

#include "node/base/shared_value.h"

static _Atomic uint64_t ended_count;

struct tls_life *tls_life_new(void)
{
    static struct shared_type lives;
    return shared_new(&lives, sizeof(struct tls_life));
}

void tls_life_end(struct tls_life *life)
{
    life->is_over = true;
    ended_count++;
    shared_unref(life);
}

uint64_t tls_life_ended_count(void)
{
    return ended_count;
}
