pkg_check_modules(pcre2 REQUIRED IMPORTED_TARGET libpcre2-8)
pkg_check_modules(zstd REQUIRED IMPORTED_TARGET libzstd)
skein_unit(node_base CONVERSION LINK PkgConfig::pcre2 PkgConfig::zstd)
# Every table lookup runs this code, which is several times slower without optimization.
set_source_files_properties(hash.c PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Quick>:-O2>)
