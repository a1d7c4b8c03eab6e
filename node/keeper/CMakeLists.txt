skein_unit(node_keeper CONVERSION LINK node_base node_tls node_vip)
