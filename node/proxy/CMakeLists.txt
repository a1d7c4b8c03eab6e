pkg_check_modules(compression REQUIRED IMPORTED_TARGET zlib libbrotlienc libzstd)
if(SKEIN_HAS_HTTP3)
  set(unused "/quic/quic_absent\\.c$")
  set(http3 PkgConfig::http3 ${CMAKE_DL_LIBS})
else()
  set(unused "/quic/(conn|h3)[^/]*$")
endif()
skein_unit(node_proxy EXCLUDE "${unused}"
  LINK ${http3} node_base node_auth node_http node_net node_tls proto PkgConfig::libuv PkgConfig::compression m)
