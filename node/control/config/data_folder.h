/*
 * What the settings learn from a data folder before the store opens it. Thread: any.
 */
#ifndef SKEIN_NODE_CONTROL_CONFIG_DATA_FOLDER_H
#define SKEIN_NODE_CONTROL_CONFIG_DATA_FOLDER_H

bool data_folder_has_database(const char *folder);

/*
 * The default of confinement.landlock. It is true for a folder without a database, and for a marked
 * one. A node that 0.6 has set up may rely on paths that only a library knows.
 */
bool data_folder_has_landlock(const char *folder);

/* Marks a folder that gets its first database, and creates the folder if necessary. Returns an
 * errno value, or 0. The mark becomes durable with the database. */
int data_folder_mark_new(const char *folder);

#endif
