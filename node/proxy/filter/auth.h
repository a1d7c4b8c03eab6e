/*
 * What the three authentication filters share. Thread: the worker's; the control thread builds and
 * frees configurations.
 */
#ifndef SKEIN_NODE_PROXY_FILTER_AUTH_H
#define SKEIN_NODE_PROXY_FILTER_AUTH_H

#include "node/proxy/api/proxy_auth.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/log/access_log.h"

struct auth_config {
    char **headers;               /* the identity headers; ends with NULL */
    struct proxy_service service; /* owns its strings and a reference to the backend */
};

/* Returns the route's authentication if it uses this method, otherwise NULL. */
const struct proxy_auth *auth_spec(const struct filter_source *from, enum proxy_auth_method method);
void auth_config_init(struct auth_config *config, const struct proxy_auth *spec);
void auth_config_deinit(struct auth_config *config);

char *auth_copy_text(const char *text);          /* NULL stays NULL */
char **auth_copy_list(struct proxy_texts texts); /* the copy ends with NULL */
void auth_free_list(char **list);

/* Returns the credentials of the only Authorization header if it has this scheme, else length 0. */
struct template_value auth_credentials(const struct filter *filter, const char *scheme);

/* Reports the cause to the access log and to explain, and returns the reason. */
enum reason auth_reject(const struct filter *filter, enum reason reason, const char *cause);

#endif
