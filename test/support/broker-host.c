// The library that `broker-host.ts` preloads into a broker. It maps the file that HOST_CONDITIONS_FILE names, so the
// conditions can change while the broker runs.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ({ static typeof(name) *real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })

// The fields are in the order in which `BrokerHost.set` writes them.
static volatile struct {
  double sync_ms, read_ms, is_disk_hung, free_bytes, clock_offset_ms, cold_read_ms;
} normal = {.free_bytes = -1}, *conditions = &normal;

[[gnu::constructor]] static void map_conditions() {
  int fd = open(getenv("HOST_CONDITIONS_FILE"), O_RDONLY);
  conditions = mmap(nullptr, sizeof normal, PROT_READ, MAP_SHARED, fd, 0);
  if (conditions == MAP_FAILED) abort();
  close(fd);
}

static void sleep_ms(double ms) {
  int64_t ns = ms * 1e6;
  struct timespec left = {ns / 1000000000, ns % 1000000000};
  while (ns > 0 && nanosleep(&left, &left) < 0 && errno == EINTR) {}
}

static void delay_sync() {
  while (conditions->is_disk_hung) sleep_ms(10);
  sleep_ms(conditions->sync_ms);
}

int fsync(int fd) {
  delay_sync();
  return REAL(fsync)(fd);
}

int fdatasync(int fd) {
  delay_sync();
  return REAL(fdatasync)(fd);
}

static int listener;

// Fails an intercepted system call with `error`, or lets it run if that is 0.
static void resume_call(uint64_t id, int error) {
  struct seccomp_notif_resp response = {.id = id, .error = -error, .flags = error ? 0 : SECCOMP_USER_NOTIF_FLAG_CONTINUE};
  ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

static void start_thread(void *(*run)(void *), void *argument) {
  pthread_t thread;
  if (pthread_create(&thread, nullptr, run, argument) != 0) abort();
  pthread_detach(thread);
}

static void *delay_read(void *id) {
  sleep_ms(conditions->read_ms ?: conditions->cold_read_ms);
  resume_call((uint64_t)id, 0);
  return nullptr;
}

static bool is_append(struct seccomp_data *call) {
  struct stat file;
  return fstat(call->args[0], &file) == 0 && (off_t)call->args[3] >= file.st_size;
}

[[noreturn]] static void *handle_calls(void *) {
  for (;;) {
    struct seccomp_notif call = {};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) continue;
    bool is_read = call.data.nr == SYS_pread64;
    bool is_slow = conditions->read_ms > 0 || (conditions->cold_read_ms > 0 && call.pid != getpid());
    if (is_read && is_slow) start_thread(delay_read, (void *)call.id);
    else resume_call(call.id, !is_read && conditions->free_bytes == 0 && is_append(&call.data) ? ENOSPC : 0);
  }
}

// Bun reads and writes files without the C library, so a seccomp filter passes those calls to a thread of this process.
[[gnu::constructor]] static void intercept_file_calls() {
  // The filter would outlive its thread when `taskset` executes the broker.
  if (!INTERCEPTS_FILE_CALLS || strcmp(program_invocation_short_name, "taskset") == 0) return;
  struct sock_filter filter[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_pread64, 3, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_pwrite64, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_pwritev, 1, 0),
      BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF),
  };
  struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
  if (listener < 0) err(1, "could not install the seccomp filter");
  start_thread(handle_calls, nullptr);
}

int statfs(const char *path, struct statfs *volume) {
  int result = REAL(statfs)(path, volume);
  double free_bytes = conditions->free_bytes;
  if (result == 0 && free_bytes >= 0) volume->f_bavail = volume->f_bfree = free_bytes / volume->f_frsize;
  return result;
}

int clock_gettime(clockid_t id, struct timespec *now) {
  int result = REAL(clock_gettime)(id, now);
  if (result != 0 || (id != CLOCK_REALTIME && id != CLOCK_REALTIME_COARSE)) return result;
  int64_t ns = now->tv_sec * 1000000000 + now->tv_nsec + (int64_t)conditions->clock_offset_ms * 1000000;
  *now = (struct timespec){ns / 1000000000, ns % 1000000000};
  return 0;
}

int gettimeofday(struct timeval *time, void *zone) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  TIMESPEC_TO_TIMEVAL(time, &now);
  return 0;
}

// Connects to 127.0.0.1 from PEER_ADDRESS, so that a proxy can tell brokers from clients, even with TLS.
int connect(int fd, const struct sockaddr *target, socklen_t length) {
  if (target->sa_family == AF_INET && ((struct sockaddr_in *)target)->sin_addr.s_addr == htonl(INADDR_LOOPBACK)) {
    struct sockaddr_in source = {.sin_family = AF_INET, .sin_addr = {inet_addr(PEER_ADDRESS)}};
    bind(fd, (struct sockaddr *)&source, sizeof source);
  }
  return REAL(connect)(fd, target, length);
}
