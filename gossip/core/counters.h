/*
 * The core's counters: one line each feeds the enum, the table and its names. Private to
 * gossip/core, its tests and net_metrics.c; names are shown by /metrics and stay.
 */
#ifndef SKEIN_GOSSIP_CORE_COUNTERS_H
#define SKEIN_GOSSIP_CORE_COUNTERS_H

#define CORE_COUNTERS(X)                                                                           \
    X(datagrams_sent, "Gossip datagrams sent.")                                                    \
    X(datagrams_received, "Gossip datagrams received.")                                            \
    X(datagrams_refused, "Gossip datagrams rejected.")                                             \
    X(probes_sent, "Failure detection probes sent.")                                               \
    X(probes_failed, "Probes that got no response.")                                               \
    X(probes_relayed, "Probes relayed for another member.")                                        \
    X(probes_by_stream, "Probes sent over TCP.")                                                   \
    X(suspicions, "Times that a member became suspected.")                                         \
    X(deaths, "Times that a member was declared dead.")                                            \
    X(members_forgotten, "Members removed from the member list.")                                  \
    X(refutations, "Times that this node refuted a report about itself.")                          \
    X(rumours_sent, "Updates sent by gossip.")                                                     \
    X(rumours_received, "Updates received by gossip.")                                             \
    X(rumours_dropped, "Updates dropped from a full gossip queue.")                                \
    X(rumours_held, "Updates that had to wait for earlier updates.")                               \
    X(rumours_resent, "Updates sent again.")                                                       \
    X(rows_received, "Replicated rows received.")                                                  \
    X(rows_applied, "Replicated rows applied.")                                                    \
    X(rows_refused, "Replicated rows rejected.")                                                   \
    X(rows_purged, "Expired tombstones discarded.")                                                \
    X(rows_let_go, "Rows removed because peers deleted them long ago.")                            \
    X(syncs_started, "Synchronizations that this node started.")                                   \
    X(syncs_accepted, "Synchronizations accepted from peers.")                                     \
    X(syncs_refused, "Synchronizations refused.")                                                  \
    X(syncs_completed, "Synchronizations completed.")                                              \
    X(syncs_cut, "Synchronizations aborted.")                                                      \
    X(chunks_sent, "Chunks of rows sent during synchronization.")                                  \
    X(audits_started, "Consistency checks started with peers.")                                    \
    X(audit_repairs, "Rows repaired by consistency checks.")                                       \
    X(concurrent_writes, "Concurrent writes detected.")                                            \
    X(audits_stopped, "Consistency checks paused until deletions are confirmed.")                  \
    X(writes_accepted, "Local writes accepted.")                                                   \
    X(writes_refused, "Local writes rejected.")                                                    \
    X(writes_failed, "Local writes that could not be stored.")                                     \
    X(batches_failed, "Batches that could not be stored.")                                         \
    X(generations_begun, "Writer generations that this node started.")                             \
    X(generations_retired, "Former writer generations retired.")                                   \
    X(facts_set, "Changes to this node's published runtime state.")                                \
    X(fact_rumours_sent, "Runtime state updates sent by gossip.")                                  \
    X(fact_deltas_received, "Runtime state updates received.")                                     \
    X(fact_deltas_taken, "Runtime state updates applied.")                                         \
    X(fact_sessions_started, "Runtime state exchanges that this node started.")                    \
    X(fact_sessions_accepted, "Runtime state exchanges accepted from peers.")                      \
    X(fact_sessions_completed, "Runtime state exchanges completed.")                               \
    X(fact_resets_sent, "Runtime state resets sent to peers.")

enum core_counter {
#define X(name, help) COUNT_##name,
    CORE_COUNTERS(X)
#undef X
        COUNTERS_COUNT,
};

#endif
