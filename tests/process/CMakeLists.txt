# Libraries that tests preload into a node: disk_faults makes its disk fail (tests/support/disk.py),
# and library_faults makes library calls crash (tests/support/crashes.py). nss_fixed resolves names.
# forbidden_calls tries what confinement forbids (tests/support/confinement.py).
# heap_report measures the heap for the soak.
foreach(name disk_faults forbidden_calls heap_report library_faults nss_fixed)
  add_library(${name} MODULE ../support/${name}.c)
  target_link_libraries(${name} PRIVATE skein_flags ${CMAKE_DL_LIBS})
  target_compile_options(${name} PRIVATE -fno-sanitize=all -U_FORTIFY_SOURCE)
  target_link_options(${name} PRIVATE -fno-sanitize=all)
  set_target_properties(${name} PROPERTIES PREFIX ""
    LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/unit)
endforeach()
target_link_libraries(library_faults PRIVATE PkgConfig::zlib)

# Converts a packed object to the stored form of a later version, for test_lockout.py.
add_executable(lock_out ../support/lock_out.c)
target_link_libraries(lock_out PRIVATE proto)
set_target_properties(lock_out PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/unit)
skein_link_cold(lock_out)

# The data plane alone, driven over stdin by test_proxy_*.py.
add_executable(proxy_driver ../support/proxy_driver.c ../support/driver_target.c
  ../support/driver_listen.c)
target_link_libraries(proxy_driver PRIVATE node_quic_abort)
skein_link_hot(proxy_driver)

# The link with delay, loss and a rate limit of tests/support/link.py.
add_executable(link_relay ../support/link_relay.c)
target_link_libraries(link_relay PRIVATE skein_flags)
target_compile_options(link_relay PRIVATE -fno-sanitize=all -O2)
target_link_options(link_relay PRIVATE -fno-sanitize=all)
set_target_properties(link_relay PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/unit)
