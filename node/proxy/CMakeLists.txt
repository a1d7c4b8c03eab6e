pkg_check_modules(compression REQUIRED IMPORTED_TARGET zlib libbrotlienc libzstd)
if(SKEIN_HAS_HTTP3)
  set(unused "/quic/(quic_absent|conn_abort)\\.c$")
  set(http3 PkgConfig::http3 ${CMAKE_DL_LIBS})
else()
  set(unused "/quic/(conn|h3)[^/]*$")
endif()
skein_unit(node_proxy EXCLUDE "${unused}"
  LINK ${http3} node_base node_auth node_http node_net node_tls proto PkgConfig::libuv PkgConfig::compression m)

# For the programs that serve HTTP/3.
add_library(node_quic_abort INTERFACE)
if(SKEIN_HAS_HTTP3)
  add_library(node_quic_abort_object OBJECT quic/conn_abort.c)
  target_link_libraries(node_quic_abort_object PRIVATE node_proxy)
  target_link_libraries(node_quic_abort INTERFACE $<TARGET_OBJECTS:node_quic_abort_object>)
  add_dependencies(node_quic_abort node_quic_abort_object)
endif()
target_link_libraries(node_quic_abort INTERFACE node_proxy)
