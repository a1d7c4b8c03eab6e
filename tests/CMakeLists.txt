# llhttp, the oracle for what node/http takes (tests/support/h1_oracle.h): a library where the system
# has one, else its C sources as Debian 12 ships them (node-llhttp).
pkg_check_modules(llhttp QUIET IMPORTED_TARGET libllhttp)
find_path(LLHTTP_SOURCES NAMES llhttp.c HINTS /usr/share/llhttp)
find_path(LLHTTP_INCLUDE NAMES llhttp.h HINTS /usr/share/include/llhttp)
pkg_check_modules(cmocka QUIET IMPORTED_TARGET cmocka)
if(NOT cmocka_FOUND OR NOT (llhttp_FOUND OR (LLHTTP_SOURCES AND LLHTTP_INCLUDE)))
  if(SKEIN_TESTS)
    message(FATAL_ERROR "The tests need cmocka and llhttp (see deploy/packages.sh). "
      "Install them, or configure with -DSKEIN_TESTS=OFF.")
  endif()
  return()
endif()

if(llhttp_FOUND)
  add_library(skein_llhttp INTERFACE)
  target_link_libraries(skein_llhttp INTERFACE PkgConfig::llhttp)
else()
  add_library(skein_llhttp STATIC
    ${LLHTTP_SOURCES}/api.c ${LLHTTP_SOURCES}/http.c ${LLHTTP_SOURCES}/llhttp.c)
  target_include_directories(skein_llhttp SYSTEM PUBLIC ${LLHTTP_INCLUDE})
  target_compile_definitions(skein_llhttp PRIVATE LLHTTP_STRICT_MODE=1)
  target_compile_options(skein_llhttp PRIVATE -w -O2)
endif()

# skein_link_cold(<executable>): from the ordinary code of its units. The linker would else take them for
# a program to optimise as one, which takes seconds for each of many tests.
# In the other builds, gold links a test in a fraction of the default linker's time.
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=gold SKEIN_HAS_GOLD)
function(skein_link_cold name)
  if(SKEIN_HOT_UNITS AND SKEIN_TESTS)
    target_link_options(${name} PRIVATE -fno-lto -Wl,--strip-debug)
  elseif(SKEIN_HAS_GOLD AND NOT SKEIN_HOT_UNITS AND CMAKE_C_COMPILER_ID STREQUAL "GNU")
    target_link_options(${name} PRIVATE -fuse-ld=gold)
  endif()
endfunction()

# The programs that the process tests run, and those of all tests without the label "scale".
add_custom_target(process_tests DEPENDS skeind skeinctl skein-kube proxy_driver disk_faults
  library_faults forbidden_calls nss_fixed lock_out link_relay netprobe steer_driver paced steps turn_times)
if(TARGET skein-waf)
  add_dependencies(process_tests skein-waf)
endif()
add_custom_target(small_tests)
add_dependencies(small_tests process_tests skein_sim skein_sim_tier)

# Unit tests mirror the source tree: tests/unit/node/base/test_addr.c tests node/base/addr.c and links
# the unit node_base. One file is one program with a time limit of its own.
file(GLOB_RECURSE unit_tests CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/unit
  ${CMAKE_CURRENT_SOURCE_DIR}/unit/test_*.c)
if(NOT SKEIN_HAS_HTTP3)
  list(FILTER unit_tests EXCLUDE REGEX "/quic/test_conn_")
endif()
add_custom_target(threaded_tests)
foreach(file ${unit_tests})
  get_filename_component(folder ${file} DIRECTORY)
  get_filename_component(stem ${file} NAME_WE)
  string(REGEX MATCH "^(proto|[^/]+(/[^/]+)?)" folder ${folder}) # subfolders belong to their unit
  string(REPLACE "/" "_" unit ${folder})
  set(name ${unit}_${stem})
  add_executable(${name} unit/${file})
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/unit)
  target_link_libraries(${name} PRIVATE ${unit} skein_llhttp PkgConfig::cmocka)
  skein_link_cold(${name})
  target_compile_options(${name} PRIVATE -Wno-missing-prototypes -Wno-cast-qual
    $<$<CONFIG:Release>:-Og -g0> $<$<CONFIG:Debug,Quick>:-O0>) # a test compiles longer than it runs
  add_dependencies(small_tests ${name})
  add_test(NAME ${name} COMMAND ${name})
  set_tests_properties(${name} PROPERTIES TIMEOUT 900) # for what hangs; a busy machine is slow
  # These have no threads. The single programs are simulations that are slow under TSan.
  if(NOT unit MATCHES "^(proto|gossip_core|node_http|node_place|admin_import)$"
      AND NOT stem MATCHES "^test_(balance_rival|claim|cluster_rates|endpoint_lists|share_review|tickets_core)$")
    add_dependencies(threaded_tests ${name})
    set_tests_properties(${name} PROPERTIES LABELS threaded)
  endif()
endforeach()
# These fake the data plane's setters but link its real dry run. The fakes come first and win.
foreach(name explain placement routing routing_tcp routing_tls)
  target_link_options(node_control_test_${name} PRIVATE -Wl,--allow-multiple-definition)
endforeach()
# This one holds the DNS thread in a query until the stop waits for it.
target_link_options(node_control_test_dns_server PRIVATE -Wl,--wrap=dns_respond,--wrap=pthread_join)
# These test child processes; see support/counted_exit.h.
target_link_options(node_confine_test_file_needs PRIVATE -Wl,--wrap=_exit)
target_link_options(node_keeper_test_spawner PRIVATE -Wl,--wrap=_exit,--wrap=keeper_serve)

foreach(part sim fuzz process bench net)
  add_subdirectory(${part})
endforeach()
