/* Records what each sync of a process makes durable, and can kill the process before a sync. fragile_disk.rs builds this library,
 * and describes the records. */
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;

/* Names a file by its inode and the time of its creation, because a new file may get the inode of a deleted one. */
static int identify(int directory, const char *name, char *id, int *is_directory) {
    struct statx found;
    if (statx(directory, name, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW, STATX_TYPE | STATX_INO | STATX_BTIME, &found) != 0) return 0;
    *is_directory = S_ISDIR(found.stx_mode);
    sprintf(id, "%c%llu-%lld.%09u", *is_directory ? 'd' : 'f', (unsigned long long)found.stx_ino, (long long)found.stx_btime.tv_sec,
            found.stx_btime.tv_nsec);
    return 1;
}

static void list(int source, int target) {
    DIR *directory = fdopendir(dup(source));
    if (directory == NULL) abort();
    char id[64];
    int is_directory;
    for (struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        if (entry->d_name[0] != '.' && identify(source, entry->d_name, id, &is_directory)) dprintf(target, "%s %s\n", id, entry->d_name);
    }
    closedir(directory);
}

static int is_ignored(const char *link) {
    const char *ending = getenv("FRAGILE_DISK_IGNORES");
    char path[PATH_MAX];
    ssize_t length = readlink(link, path, sizeof path);
    return ending != NULL && length >= (ssize_t)strlen(ending) && memcmp(path + length - strlen(ending), ending, strlen(ending)) == 0;
}

static void kill_if_due(int is_directory) {
    static long syncs[2];
    const char *due = getenv(is_directory ? "FRAGILE_DISK_KILLS_AT_DIRECTORY" : "FRAGILE_DISK_KILLS_AT_FILE");
    if (due != NULL && ++syncs[is_directory] == atol(due)) kill(getpid(), SIGKILL);
}

int fsync(int file) {
    char id[64], link[32], unfinished[PATH_MAX], record[PATH_MAX];
    int is_directory;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (!identify(file, "", id, &is_directory)) abort();
    if (is_ignored(link)) return 0;
    pthread_mutex_lock(&turn);
    kill_if_due(is_directory);
    snprintf(unfinished, sizeof unfinished, "%s/unfinished", getenv("FRAGILE_DISK_RECORDS"));
    snprintf(record, sizeof record, "%s/%s", getenv("FRAGILE_DISK_RECORDS"), id);
    int source = open(link, O_RDONLY), target = open(unfinished, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    if (source < 0 || target < 0) abort();
    if (is_directory) list(source, target);
    while (!is_directory && sendfile(target, source, NULL, 1 << 30) > 0) {}
    if (close(source) != 0 || close(target) != 0 || rename(unfinished, record) != 0) abort();
    pthread_mutex_unlock(&turn);
    return 0;
}

int fdatasync(int file) {
    return fsync(file);
}
