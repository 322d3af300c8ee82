// Preloaded into a broker, this adds DELAY_MS to every sync. Concurrent syncs overlap, as on a network disk.

#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
  usleep(DELAY_MS * 1000);
  return (int)syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }

int syncfs(int descriptor) { return delayed(SYS_syncfs, descriptor); }
