pkg_check_modules(seccomp REQUIRED IMPORTED_TARGET libseccomp>=2.5)
skein_unit(node_confine CONVERSION LINK node_base PkgConfig::seccomp)
