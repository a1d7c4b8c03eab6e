pkg_check_modules(pcre2 REQUIRED IMPORTED_TARGET libpcre2-8)
pkg_check_modules(zstd REQUIRED IMPORTED_TARGET libzstd)
skein_unit(node_base CONVERSION LINK PkgConfig::pcre2 PkgConfig::zstd)
