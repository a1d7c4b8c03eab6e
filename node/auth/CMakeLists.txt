pkg_check_modules(credentials REQUIRED IMPORTED_TARGET apr-util-1)
skein_unit(node_auth CONVERSION LINK node_base PkgConfig::credentials PkgConfig::openssl)
