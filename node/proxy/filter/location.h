/*
 * Renders the URL of a redirect so that the values in it cannot lead to a host that its template
 * does not name. Thread: any; pure.
 */
#ifndef SKEIN_NODE_PROXY_FILTER_LOCATION_H
#define SKEIN_NODE_PROXY_FILTER_LOCATION_H

#include "node/base/template.h"

/* A URL that is being appended to `out`. */
struct location {
    const struct template *template;
    struct buf *out;
    size_t start;
    bool is_path; /* it must not begin with two slashes */
    bool may_have_scheme;
    bool was_changed; /* a value would have named another host */
};

struct location location_begin(const struct template *template, struct buf *out);
/* Call it after appending a part of the template at `part_start`. */
void location_confine(struct location *url, size_t part, size_t part_start);
void location_end(struct location *url);

/* As template_render, with the three steps above. */
void location_render(struct location *url, template_source_fn *source, void *ctx);

#endif
