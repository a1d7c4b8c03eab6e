pkg_check_modules(compression REQUIRED IMPORTED_TARGET libbrotlienc libzstd)
pkg_check_modules(zlib REQUIRED IMPORTED_TARGET GLOBAL zlib)

# ISA-L's code for arm64 keeps no history between the small events of a stream.
option(SKEIN_ISAL "compress gzip with ISA-L on x86-64 if it is installed" ON)
if(SKEIN_ISAL AND CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  pkg_check_modules(isal IMPORTED_TARGET libisal>=2.30)
endif()
if(SKEIN_ISAL AND isal_FOUND)
  set(gzip isal)
  set(other_gzip zlib)
else()
  message(STATUS "gzip uses zlib: the faster ISA-L needs libisal and x86-64")
  set(gzip zlib)
  set(other_gzip isal)
endif()

if(SKEIN_HAS_HTTP3)
  set(unused "/quic/(quic_absent|conn_abort)\\.c$")
  set(http3 PkgConfig::http3 ${CMAKE_DL_LIBS})
else()
  set(unused "/quic/(conn|h3)[^/]*$")
endif()
skein_unit(node_proxy EXCLUDE "${unused}|/gzip_${other_gzip}\\.c$"
  LINK ${http3} node_base node_auth node_http node_net node_tls proto PkgConfig::libuv PkgConfig::compression
    PkgConfig::${gzip} m)

# For the programs that serve HTTP/3.
add_library(node_quic_abort INTERFACE)
if(SKEIN_HAS_HTTP3)
  add_library(node_quic_abort_object OBJECT quic/conn_abort.c)
  target_link_libraries(node_quic_abort_object PRIVATE node_proxy)
  target_link_libraries(node_quic_abort INTERFACE $<TARGET_OBJECTS:node_quic_abort_object>)
  add_dependencies(node_quic_abort node_quic_abort_object)
endif()
target_link_libraries(node_quic_abort INTERFACE node_proxy)
