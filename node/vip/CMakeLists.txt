pkg_check_modules(netlink REQUIRED IMPORTED_TARGET GLOBAL libmnl libnftnl)
skein_unit(node_vip CONVERSION LINK node_base node_tls PkgConfig::netlink m)
