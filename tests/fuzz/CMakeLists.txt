# Fuzz targets. fuzz_<what>.c names on its first line the unit that it is linked with:
#   /* unit: node_http */
# With SKEIN_FUZZ (clang, preset fuzz) each is a libFuzzer program. In all other builds replay.c runs the
# stored inputs of corpus/<what> through it as an ordinary test, so that what was found once stays found.

# Five further units, which README.md describes. Only libFuzzer calls the mutations.
add_library(fuzz_node STATIC support/live_node.c support/oidc_client.c support/quic_peer.c support/sandbox.c
  support/traffic.c)
target_link_libraries(fuzz_node PUBLIC node_app)
add_library(fuzz_scenario_parts OBJECT scenario/clients.c scenario/endpoints.c scenario/objects.c scenario/conduit.c
  scenario/worker.c)
target_link_libraries(fuzz_scenario_parts PUBLIC fuzz_node skein_llhttp)
add_library(fuzz_surveys OBJECT support/survey_addresses.c support/survey_names.c)
target_link_libraries(fuzz_surveys PUBLIC node_control)
add_library(fuzz_mutate INTERFACE)
add_library(fuzz_mutate_objects OBJECT support/mutate_json.c support/mutate_pem.c)
target_link_libraries(fuzz_mutate_objects PUBLIC proto PkgConfig::openssl)
target_link_libraries(fuzz_mutate INTERFACE fuzz_mutate_objects) # only its libraries, which focus.py needs too
if(SKEIN_FUZZ)
  target_link_libraries(fuzz_mutate INTERFACE $<TARGET_OBJECTS:fuzz_mutate_objects>)
  target_compile_options(fuzz_node PRIVATE -fno-sanitize=fuzzer-no-link)
  target_compile_options(fuzz_scenario_parts PRIVATE -fno-sanitize=fuzzer-no-link)
  target_compile_options(fuzz_mutate_objects PRIVATE -fno-sanitize=fuzzer-no-link)
endif()

add_library(fuzz_inflate INTERFACE)
target_link_libraries(fuzz_inflate INTERFACE PkgConfig::zlib)

add_library(fuzz_replay OBJECT replay.c)
target_link_libraries(fuzz_replay PRIVATE skein_flags)

file(GLOB fuzz_targets CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
  ${CMAKE_CURRENT_SOURCE_DIR}/fuzz_*.c)
foreach(file ${fuzz_targets})
  get_filename_component(name ${file} NAME_WE)
  string(REGEX REPLACE "^fuzz_" "" what ${name})
  file(STRINGS ${file} first LIMIT_COUNT 1)
  if(NOT first MATCHES "^/\\* unit: ([a-z0-9_ ]+) \\*/")
    message(FATAL_ERROR "${file}: the first line must be like /* unit: node_http */")
  endif()
  string(STRIP "${CMAKE_MATCH_1}" units)
  string(REPLACE " " ";" units "${units}")
  set(missing "")
  foreach(unit ${units})
    if(NOT TARGET ${unit})
      set(missing ${unit})
    endif()
  endforeach()
  if(missing)
    message(STATUS "${name} is left out: no unit ${missing}")
    continue()
  endif()
  set(corpus ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${what})
  if(SKEIN_FUZZ)
    add_executable(${name} ${file})
    target_link_options(${name} PRIVATE -fsanitize=fuzzer)
    # libFuzzer takes files as inputs to run once; a folder would start a campaign.
    add_test(NAME ${name} COMMAND ${name} -runs=0 -error_exitcode=1 ${corpus})
  else()
    add_executable(${name} ${file} $<TARGET_OBJECTS:fuzz_replay>)
    add_test(NAME ${name} COMMAND ${name} ${corpus})
  endif()
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/fuzz)
  target_compile_options(${name} PRIVATE -Wno-missing-prototypes)
  target_link_libraries(${name} PRIVATE ${units} skein_llhttp)
  skein_link_cold(${name})
  add_dependencies(small_tests ${name})
  set_tests_properties(${name} PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77)
endforeach()

# The fallback for gzip is tested also in a build that has ISA-L.
if(NOT SKEIN_FUZZ)
  add_executable(gzip_with_zlib fuzz_gzip.c ${CMAKE_SOURCE_DIR}/node/proxy/filter/gzip_zlib.c
    $<TARGET_OBJECTS:fuzz_replay>)
  set_target_properties(gzip_with_zlib PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/unit)
  target_link_libraries(gzip_with_zlib PRIVATE node_base proto fuzz_inflate)
  skein_link_cold(gzip_with_zlib)
  add_dependencies(small_tests gzip_with_zlib)
  add_test(NAME fuzz_gzip_with_zlib COMMAND gzip_with_zlib ${CMAKE_CURRENT_SOURCE_DIR}/corpus/gzip)
endif()
