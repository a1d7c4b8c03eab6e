# The code for calls and shared rate limits is compiled again, against the model of seams.h.
set(tier_sources gossip/net/links.c gossip/net/rpc.c node/control/limits/rate_peers.c
  node/control/limits/rate_sync.c)
list(TRANSFORM tier_sources PREPEND ${CMAKE_SOURCE_DIR}/)
set_source_files_properties(${tier_sources} PROPERTIES
  COMPILE_OPTIONS "-include;${CMAKE_CURRENT_SOURCE_DIR}/seams.h")
add_executable(skein_sim_tier main.c model.c network.c ${tier_sources})
target_link_libraries(skein_sim_tier PRIVATE node_control)
set_target_properties(skein_sim_tier PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
skein_link_cold(skein_sim_tier)

# tests/run.sh --long runs all scenarios.
add_test(NAME sim_tier COMMAND skein_sim_tier 70 1 flood old queries)
add_test(NAME sim_larger_tier COMMAND skein_sim_tier 200 1 traffic flood queries)
set_tests_properties(sim_tier sim_larger_tier PROPERTIES TIMEOUT 600)
set_tests_properties(sim_larger_tier PROPERTIES LABELS scale)
