/*
 * Runs a program such as `ip` for the tests that build a network.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_VIP_RUN_H
#define SKEIN_TESTS_UNIT_NODE_VIP_RUN_H

#include "node/base/defs.h"

#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* Splits the line at spaces. Returns whether the program has succeeded. */
static inline bool run(const char *line)
{
    char copy[256], *argv[24], *rest = NULL;
    size_t count = 0;
    pid_t pid = -1;
    int status = -1;
    (void)snprintf(copy, sizeof(copy), "%s", line);
    for (char *word = strtok_r(copy, " ", &rest); word != NULL && count + 1 < ARRAY_LEN(argv);
         word = strtok_r(NULL, " ", &rest)) {
        argv[count++] = word;
    }
    argv[count] = NULL;
    return posix_spawnp(&pid, argv[0], NULL, NULL, argv, environ) == 0 &&
           waitpid(pid, &status, 0) == pid && status == 0;
}

#endif
