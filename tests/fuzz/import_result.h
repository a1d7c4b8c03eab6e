/*
 * What must hold for the result of any import. The fuzz targets of the translators share it.
 */
#ifndef SKEIN_TESTS_FUZZ_IMPORT_RESULT_H
#define SKEIN_TESTS_FUZZ_IMPORT_RESULT_H

#include "admin/import/import.h"
#include "node/base/check.h"
#include "proto/fault.h"

#include <string.h>

/* Call it after import_finish, which changes objects that were valid when they were emitted. */
static inline void check_import_result(const struct import *import)
{
    for (size_t i = 0; i < json_array_size(import->objects); i++) {
        struct faults faults;
        faults_init(&faults);
        import_validate(json_array_get(import->objects, i), &faults);
        ASSERT(!faults_any(&faults));
        faults_deinit(&faults);
    }
    for (void *at = json_object_iter(import->notes); at != NULL;
         at = json_object_iter_next(import->notes, at)) {
        ASSERT(strpbrk(json_object_iter_key(at), "\033\r\n") == NULL);
    }
    ASSERT(import->invalid == 0 || (import->refused >> IMPORT_ERROR & 1) != 0);
    ASSERT((import->errors == 0) == (import->refused == 0));
    ASSERT(import->errors == 0 || json_object_size(import->notes) > 0);
}

#endif
