pkg_check_modules(libsystemd REQUIRED IMPORTED_TARGET GLOBAL libsystemd)
pkg_check_modules(libcares REQUIRED IMPORTED_TARGET GLOBAL libcares>=1.18)
skein_unit(node_net LINK node_base node_tls PkgConfig::libuv PkgConfig::libsystemd PkgConfig::libcares resolv
  ${CMAKE_DL_LIBS})
target_include_directories(node_net SYSTEM PUBLIC ${curl_INCLUDE_DIRS}) # see libcurl.h
