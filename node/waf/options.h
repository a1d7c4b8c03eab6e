/*
 * The command line of skein-waf and its reference.
 */
#ifndef SKEIN_NODE_WAF_OPTIONS_H
#define SKEIN_NODE_WAF_OPTIONS_H

#include "node/base/addr.h"
#include "node/base/reference.h"

struct waf_options {
    struct addr listen;
    const char *rules; /* NULL: Debian's Core Rule Set */
    uint32_t workers;
    bool log_json, log_data;
    bool check, help, version;
    enum reference_format format; /* of the help */
};

MUST_CHECK int waf_options_parse(int argc, char **argv, struct waf_options *ret_options,
                                 struct err_info *err);

void waf_options_print_help(enum reference_format format);

#endif
