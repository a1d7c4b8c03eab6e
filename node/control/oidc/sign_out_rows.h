/*
 * Replicates the sign-outs of auth.oidc; see docs/design/oidc.md. The oidc module calls these
 * functions from its hooks. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_OIDC_SIGN_OUT_ROWS_H
#define SKEIN_NODE_CONTROL_OIDC_SIGN_OUT_ROWS_H

#include "node/base/buf.h"
#include "node/proxy/auth/proxy_oidc.h"

struct control;
struct row;
struct sign_out_rows;

struct sign_out_rows *sign_out_rows_new(struct control *control, struct proxy_oidc *port);
/* Takes a call with OIDC_RECORD_END. It completes when the row is durable, or after seconds. */
void sign_out_rows_add(struct sign_out_rows *rows, struct oidc_call *call);
void sign_out_rows_changed(struct sign_out_rows *rows, const struct row *row);
/* Publishes changed rows to the workers, and writes this node's. */
void sign_out_rows_turn(struct sign_out_rows *rows);
void sign_out_rows_tick(struct sign_out_rows *rows);
void sign_out_rows_metrics(const struct sign_out_rows *rows, struct buf *out);
/* Completes the calls that wait. */
void sign_out_rows_stop(struct sign_out_rows *rows);
/* No worker may run. */
void sign_out_rows_free(struct sign_out_rows *rows);

/* Counts the changes of rows. `control` may have no oidc module yet. */
uint64_t sign_out_rows_changes(const struct control *control);

/* Returns an empty list if the value is malformed. */
struct sign_out_list sign_out_row_decode(const uint8_t *value, size_t len, uint64_t tenant);

/* The operation `is_signed_out` of struct admin_ops. */
bool sign_out_rows_have_token(void *ctx, const char *issuer, const char *subject,
                              const char *token);

#endif
