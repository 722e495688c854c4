/* Delays each pread of a process. slow_disk.rs builds this library, and sets the delay in the file that SLOW_DISK_FILE names. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define HANG UINT32_MAX
#define POLL_MICROS 10000

static _Atomic uint32_t *delay_micros;

__attribute__((constructor)) static void map_control_file(void) {
    int file = open(getenv("SLOW_DISK_FILE"), O_RDONLY);
    delay_micros = mmap(NULL, sizeof *delay_micros, PROT_READ, MAP_SHARED, file, 0);
    if (delay_micros == MAP_FAILED) abort();
    close(file);
}

/* A read of the log never hangs: the tests read only its newest ops, which the kernel has in its cache. */
static int is_log(int file) {
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/log/") != NULL;
}

/* Nor does a read of the engine's own threads. They open a table that they have just written, which the kernel has in its cache, and
 * they hold the lock of the list of tables meanwhile. */
static int is_engine_thread(void) {
    char name[16] = {0};
    prctl(PR_GET_NAME, name);
    return strcmp(name, "merge") == 0 || strcmp(name, "flush") == 0;
}

ssize_t pread64(int file, void *buffer, size_t bytes, off64_t offset) {
    uint32_t delay;
    while ((delay = *delay_micros) == HANG && !is_log(file) && !is_engine_thread()) usleep(POLL_MICROS);
    if (delay > 0 && delay != HANG) usleep(delay);
    return syscall(SYS_pread64, file, buffer, bytes, offset);
}

ssize_t pread(int file, void *buffer, size_t bytes, off_t offset) {
    return pread64(file, buffer, bytes, offset);
}
