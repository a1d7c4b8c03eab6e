/*
 * The state of work_count.h.
 */
#include "node/base/work_count.h"

_Thread_local int64_t *work_left;
