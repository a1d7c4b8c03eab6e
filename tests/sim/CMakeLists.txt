# The simulator over the core as shipped, and a second one whose core has the deliberate bugs of
# gossip/core/mutant.h built in. The codec is compiled in, so that nothing else of gossip/net is needed.
file(GLOB sim_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
set(sim_codec ${CMAKE_SOURCE_DIR}/gossip/net/codec.c ${CMAKE_SOURCE_DIR}/gossip/net/codec.c)

add_executable(skein_sim ${sim_sources} ${sim_codec})
target_link_libraries(skein_sim PRIVATE gossip_core proto m)

file(GLOB_RECURSE core_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/gossip/core/*.c)
add_executable(skein_sim_mutants ${sim_sources} ${sim_codec} ${core_sources})
target_link_libraries(skein_sim_mutants PRIVATE skein_flags node_base proto m)
target_compile_definitions(skein_sim_mutants PRIVATE SKEIN_MUTANTS)

# The quick part of every change; the long one is run by hand (README.md).
add_test(NAME sim_hostile COMMAND skein_sim --seeds 20 --nodes 5 --loss 0.1 --faults 0.6 --twice)
add_test(NAME sim_forgetful COMMAND skein_sim --seeds 60 --nodes 5 --loss 0.1 --faults 1 --tombstones 5000)
add_test(NAME sim_churn COMMAND skein_sim --seeds 30 --nodes 4 --loss 0.1 --faults 1 --churn 1)
add_test(NAME sim_rollbacks COMMAND skein_sim --seeds 12 --nodes 4 --loss 0.1 --faults 1 --churn 1 --rollbacks 2)
add_test(NAME sim_of_8 COMMAND skein_sim --seeds 8 --nodes 8 --loss 0.1 --faults 1)
add_test(NAME sim_larger COMMAND skein_sim --seeds 5 --nodes 20 --loss 0.2)
foreach(nodes 2 3 4)
  add_test(NAME sim_of_${nodes} COMMAND skein_sim --seeds 30 --nodes ${nodes} --loss 0.2 --faults 1)
endforeach()
add_test(NAME sim_calm COMMAND skein_sim --seeds 2 --nodes 10 --loss 0.05 --faults 0)
add_test(NAME sim_no_mutant COMMAND skein_sim_mutants --seeds 5 --nodes 5 --faults 0.6)
add_test(NAME sim_walled COMMAND skein_sim --seeds 20 --nodes 5 --loss 0.1 --faults 0 --walled 2)
add_test(NAME sim_mixed COMMAND skein_sim --seeds 5 --nodes 5 --old 2 --faults 0.6)
add_test(NAME sim_ready COMMAND skein_sim ready 7)
set_tests_properties(sim_ready PROPERTIES TIMEOUT 600)
add_test(NAME sim_damage COMMAND skein_sim damage 60)
foreach(injury lost memory)
  add_test(NAME sim_mutant_24_${injury} COMMAND skein_sim_mutants damage 20 1 ${injury} 24)
  set_tests_properties(sim_mutant_24_${injury} PROPERTIES PASS_REGULAR_EXPRESSION "no node had deleted")
endforeach()
# Counts in virtual time: the same on every machine, in seconds.
add_test(NAME sim_crash COMMAND skein_sim figures crash --nodes 10 --samples 100)
add_test(NAME sim_crash_fast COMMAND skein_sim figures crash --nodes 10 --samples 100 --profile fast)
add_test(NAME sim_killed COMMAND skein_sim figures killed --samples 100)
add_test(NAME sim_traffic COMMAND skein_sim figures traffic --nodes 20)
add_test(NAME sim_burst COMMAND skein_sim figures burst --nodes 50)
add_test(NAME sim_spread COMMAND skein_sim figures spread --nodes 200 --samples 25)
add_test(NAME sim_apart COMMAND skein_sim figures apart)
add_test(NAME sim_deaths COMMAND skein_sim figures deaths --nodes 20 --hours 5)
add_test(NAME sim_twins COMMAND skein_sim figures twins)
set(sim_mutants)
foreach(mutant 1 2 3 4 5 6 7 8 13 14 18 19 20 21 22 23)
  list(APPEND sim_mutants sim_mutant_${mutant})
  add_test(NAME sim_mutant_${mutant} COMMAND skein_sim_mutants --mutant ${mutant} --expect-failure
    --seeds 200 --nodes 5 --faults 0.6 --settle 90000)
endforeach()
list(APPEND sim_mutants sim_mutant_9)
add_test(NAME sim_mutant_9 COMMAND skein_sim_mutants --mutant 9 --expect-failure
  --seeds 20 --nodes 5 --faults 0 --walled 2)
list(APPEND sim_mutants sim_mutant_10)
add_test(NAME sim_mutant_10 COMMAND skein_sim_mutants --mutant 10 --expect-failure
  --seeds 200 --nodes 5 --loss 0.1 --faults 1 --tombstones 5000 --settle 60000)
# It leaks by intent.
list(APPEND sim_mutants sim_mutant_15)
add_test(NAME sim_mutant_15 COMMAND skein_sim_mutants --mutant 15 --expect-failure --seeds 20 --nodes 5 --writes 60)
set_tests_properties(sim_mutant_15 PROPERTIES ENVIRONMENT "LSAN_OPTIONS=detect_leaks=0")
# About one seed in 1,000 exposes this mutant, and any change to the core shifts those seeds.
# The search stops at the first one, so --first-seed only saves time.
list(APPEND sim_mutants sim_mutant_16)
add_test(NAME sim_mutant_16 COMMAND skein_sim_mutants --mutant 16 --expect-failure
  --first-seed 4140 --seeds 4000 --nodes 4 --faults 0.3 --keys 3 --tombstones 5000)
list(APPEND sim_mutants sim_mutant_11)
add_test(NAME sim_mutant_11 COMMAND skein_sim_mutants --mutant 11 --expect-failure
  --first-seed 360 --seeds 1500 --nodes 4 --loss 0.1 --faults 2)
list(APPEND sim_mutants sim_mutant_17)
add_test(NAME sim_mutant_17 COMMAND skein_sim_mutants --mutant 17 --expect-failure
  --seeds 200 --nodes 4 --loss 0.1 --faults 1 --churn 1)
list(APPEND sim_mutants sim_mutant_12)
add_test(NAME sim_mutant_12 COMMAND skein_sim_mutants figures apart --mutant 12)
set_tests_properties(sim_mutant_12 PROPERTIES PASS_REGULAR_EXPRESSION "MISSED")
set_tests_properties(sim_hostile sim_forgetful sim_churn sim_rollbacks sim_larger sim_of_2 sim_of_3 sim_of_4 sim_of_8 sim_calm sim_walled
  sim_no_mutant sim_mixed sim_crash sim_crash_fast sim_killed sim_burst sim_traffic sim_spread sim_apart sim_deaths
  sim_twins ${sim_mutants} PROPERTIES TIMEOUT 600)

add_subdirectory(tier)
