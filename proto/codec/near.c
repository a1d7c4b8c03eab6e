/*
 * Distances between words (Damerau and Levenshtein, without changes of what was swapped).
 */
#include "proto/codec/near.h"

#include <string.h>

static size_t distance(const char *from, size_t from_len, const char *to, size_t to_len)
{
    size_t rows[3][NEAR_WORD_MAX + 1]; /* before the last, last, this */
    for (size_t j = 0; j <= to_len; j++) {
        rows[0][j] = rows[1][j] = j;
    }
    for (size_t i = 1; i <= from_len; i++) {
        size_t *row = rows[2];
        row[0] = i;
        for (size_t j = 1; j <= to_len; j++) {
            size_t change = rows[1][j - 1] + (from[i - 1] != to[j - 1]);
            row[j] = MIN(change, MIN(rows[1][j], row[j - 1]) + 1);
            if (i > 1 && j > 1 && from[i - 1] == to[j - 2] && from[i - 2] == to[j - 1]) {
                row[j] = MIN(row[j], rows[0][j - 2] + 1);
            }
        }
        memcpy(rows[0], rows[1], sizeof(rows[0]));
        memcpy(rows[1], rows[2], sizeof(rows[0]));
    }
    return rows[1][to_len];
}

void near_try(struct near *near, const char *candidate)
{
    size_t len = strlen(near->word);
    size_t candidate_len = strlen(candidate);
    if (len > NEAR_WORD_MAX || candidate_len > NEAR_WORD_MAX) {
        return;
    }
    bool begins = len > 2 && strncmp(near->word, candidate, len) == 0;
    size_t most = (len + 1) / 3;
    if (!begins && MAX(len, candidate_len) - MIN(len, candidate_len) > most) {
        return; /* the distance is at least the difference in length */
    }
    size_t found = begins ? 1 : distance(near->word, len, candidate, candidate_len);
    if (found <= most && (near->best == NULL || found < near->distance)) {
        near->best = candidate;
        near->distance = found;
    }
}

int near_refuse(const struct near *near, const char *what, const char *otherwise,
                struct err_info *err)
{
    bool found = near->best != NULL;
    return err_set(err, RC_INVALID, "there is no %s \"%.80s\"; %s%s%s", what, near->word,
                   found ? "did you mean " : "", found ? near->best : otherwise, found ? "?" : "");
}
