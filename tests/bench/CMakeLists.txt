# Programs of the bench, and the gates among them that hold on any machine. The gates count
# instructions of optimised code, so they belong to release builds.
foreach(program paced relay steps)
  add_executable(${program} ${program}.c)
  target_link_libraries(${program} PRIVATE skein_flags)
endforeach()
target_link_libraries(relay PRIVATE PkgConfig::openssl)
add_library(turn_times MODULE turn_times.c)
target_link_libraries(turn_times PRIVATE skein_flags)
set_target_properties(turn_times PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bench)
add_executable(lookup_bench lookup_bench.c)
target_link_libraries(lookup_bench PRIVATE node_app)
add_executable(change_bench change_bench.c)
target_link_libraries(change_bench PRIVATE node_app)
add_executable(place_bench place_bench.c)
target_link_libraries(place_bench PRIVATE node_place)
add_executable(cidr_bench cidr_bench.c)
target_link_libraries(cidr_bench PRIVATE node_base)
set_target_properties(paced relay steps cidr_bench lookup_bench change_bench place_bench
  PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bench)
add_custom_target(gates DEPENDS lookup_bench change_bench place_bench paced relay steps)

find_program(SKEIN_PYTHON NAMES /usr/bin/python3 python3)
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND SKEIN_PYTHON)
  foreach(gate lookup change paced place)
    add_test(NAME bench_${gate} COMMAND ${SKEIN_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/gate.py ${gate}
      ${CMAKE_BINARY_DIR})
    set_tests_properties(bench_${gate} PROPERTIES TIMEOUT 300)
  endforeach()
  set_tests_properties(bench_change PROPERTIES COST 100) # the longest test starts first
  add_test(NAME bench_relay COMMAND ${SKEIN_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/check_relay.py)
  set_tests_properties(bench_relay PROPERTIES TIMEOUT 300 ENVIRONMENT SKEIN_BIN=${CMAKE_BINARY_DIR})
endif()
