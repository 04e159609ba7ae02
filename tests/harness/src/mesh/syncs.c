// Replaces fsync and fdatasync in a node that loads this library through LD_PRELOAD. See syncs.rs.

#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// A waiting sync reads its delay again this often, so that the test can release it.
#define POLL_US 10000

static long long now_us(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

// The delay is the target of a symbolic link, because one system call reads that.
static long long delay_us(const char *link) {
  char text[32] = {0};
  return readlink(link, text, sizeof text - 1) > 0 ? atoll(text) : 0;
}

// The file grows by one byte for each delayed sync.
static void count(const char *path) {
  int file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
  if (file < 0) return;
  ssize_t written = write(file, ".", 1);
  (void)written;
  close(file);
}

static void delay(void) {
  const char *link = getenv("CLUSTERD_TEST_SYNC_DELAY"), *counter = getenv("CLUSTERD_TEST_SYNC_COUNTER");
  if (!link || !counter || delay_us(link) == 0) return;
  count(counter);
  long long start = now_us(), left;
  while ((left = delay_us(link) - (now_us() - start)) > 0) usleep(left < POLL_US ? left : POLL_US);
}

int fsync(int file) {
  delay();
  return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
  delay();
  return syscall(SYS_fdatasync, file);
}
