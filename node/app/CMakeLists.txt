skein_unit(node_app EXCLUDE /portable_host LINK node_control)

add_executable(skeind main.c)
target_link_libraries(skeind PRIVATE node_quic_abort node_app)
skein_link_hot(skeind)
