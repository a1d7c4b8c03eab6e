skein_unit(node_control LINK node_base node_confine node_place proto gossip_core gossip_net node_net node_tls node_proxy
  node_health node_vip node_keeper store admin_server PkgConfig::yaml PkgConfig::libuv PkgConfig::ldns
  ${CMAKE_DL_LIBS})
