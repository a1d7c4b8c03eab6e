/*
 * Confines the processes of skein-waf. Call these before any thread starts.
 */
#ifndef SKEIN_NODE_WAF_CONFINEMENT_H
#define SKEIN_NODE_WAF_CONFINEMENT_H

/* The server may still listen and run its loader. `rules` is the folder of --rules, or NULL. */
void waf_confine_server(const char *rules);

/* After it has read the rules, the loader needs no capability, and only forks. */
void waf_confine_loader(void);

void waf_confine_worker(void);

#endif
