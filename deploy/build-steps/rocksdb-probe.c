// Checks that a prebuilt RocksDB library loads and supports LZ4 and Zstandard, by opening a database
// with each in the directory that the argument names. The library's headers may not be installed.

void *rocksdb_options_create(void);
void rocksdb_options_set_create_if_missing(void *options, unsigned char enabled);
void rocksdb_options_set_compression(void *options, int compression);
void *rocksdb_open(const void *options, const char *path, char **error);
void rocksdb_close(void *database);

enum { LZ4 = 4, ZSTD = 7 };

static int opens_with(int compression, const char *path) {
    char *error = 0;
    void *options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_set_compression(options, compression);
    void *database = rocksdb_open(options, path, &error);
    if (error) return 0;
    rocksdb_close(database);
    return 1;
}

int main(int argc, char **argv) {
    return argc == 2 && opens_with(LZ4, argv[1]) && opens_with(ZSTD, argv[1]) ? 0 : 1;
}
