# Every *.proto of this folder becomes C at build time: generated/proto/NAME.pb-c.{h,c}, included as
# "proto/NAME.pb-c.h". Generated code is compiled without our warnings and seen as a system header.
find_program(PROTOC_C NAMES protoc-c protoc REQUIRED)
file(GLOB proto_files CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.proto)
set(generated ${CMAKE_BINARY_DIR}/generated)
file(MAKE_DIRECTORY ${generated}/proto)
set(proto_sources)
foreach(file ${proto_files})
  get_filename_component(stem ${file} NAME_WE)
  # protoc reads a copy without comments, so a new description or limit does not rebuild the tree.
  file(READ ${file} text)
  string(REGEX REPLACE "[ \n]*//[^\n]*" "" text "${text}")
  set(copy ${generated}/proto/${stem}.proto)
  file(CONFIGURE OUTPUT ${copy} CONTENT "${text}" @ONLY)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
  add_custom_command(
    OUTPUT ${generated}/proto/${stem}.pb-c.c ${generated}/proto/${stem}.pb-c.h
    COMMAND ${PROTOC_C} --proto_path=${generated} --c_out=${generated} ${copy}
    DEPENDS ${copy} VERBATIM)
  list(APPEND proto_sources ${generated}/proto/${stem}.pb-c.c ${generated}/proto/${stem}.pb-c.h)
endforeach()
add_library(proto_generated STATIC ${proto_sources})
target_include_directories(proto_generated SYSTEM PUBLIC ${generated})
target_link_libraries(proto_generated PUBLIC PkgConfig::libprotobuf-c)
# Descriptors hold the init functions under another type, which Clang's UBSan would report at each call.
target_compile_options(proto_generated PRIVATE -w $<$<C_COMPILER_ID:Clang>:-fno-sanitize=function>)

skein_unit(proto CONVERSION LINK node_base proto_generated
  PkgConfig::libprotobuf-c PkgConfig::jansson PkgConfig::yaml)
