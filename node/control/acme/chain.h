/*
 * Reads the PEM certificate chains that a CA issues. The caller frees results with mem_free.
 * Thread: any.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_CHAIN_H
#define SKEIN_NODE_CONTROL_ACME_CHAIN_H

/* Returns only the certificates of the text, without comments, keys or other blocks. Returns NULL
 * if the text has no certificate, or has a truncated or damaged block. */
char *acme_chain_extract(const char *text);

/* Returns the identifier of the first certificate (RFC 9773 section 4.1), or NULL if it lacks an
 * authority key identifier or cannot be read. */
char *acme_chain_identifier(const char *chain);

#endif
