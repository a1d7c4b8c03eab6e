skein_unit(node_waf CONVERSION LINK node_base node_confine proto node_http node_net PkgConfig::modsecurity ${CMAKE_DL_LIBS})
target_sources(node_waf PRIVATE engine.cc)

add_executable(skein-waf main.c)
target_link_libraries(skein-waf PRIVATE node_waf)
# skeind's static libraries name more shared libraries than this program uses.
target_link_options(skein-waf PRIVATE -Wl,--as-needed)

pkg_check_modules(jemalloc IMPORTED_TARGET jemalloc)
if(CMAKE_C_FLAGS MATCHES "-fsanitize")
  target_compile_definitions(node_waf PRIVATE SKEIN_SANITIZED)
else()
  # The compiler's C++ library can be newer than the one on the machines that run the program.
  # This copy stays hidden from libmodsecurity, which uses the system's.
  target_link_options(skein-waf PRIVATE -static-libstdc++ LINKER:--exclude-libs,libstdc++.a)
  if(jemalloc_FOUND)
    # libmodsecurity spends much of its time allocating short strings.
    target_link_libraries(skein-waf PRIVATE PkgConfig::jemalloc)
  endif()
endif()
