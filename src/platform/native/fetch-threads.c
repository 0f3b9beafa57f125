/*
 * Threads that read and verify batches, and threads that write responses to sockets, for Node. `fetch-threads.ts` loads it.
 *
 *   pool(threadsMax): pool
 *   read(pool, file, [target, block?], { position, pieceBytes, base, leaderEpoch, limit }, walker): Promise<{ end, bytes, maxTimestamp }>
 *   send(pool, socket, chunks): Promise<bytes>
 *   view(memory): the same bytes in an ArrayBuffer of their own, which does not keep `memory` alive
 *
 * `read` fills `target`, and verifies its batches with the `walker` of `crc32c.c`. With a page-aligned `block`,
 * it reads through that and bypasses the page cache. A target at its place in the block needs no copy.
 * `send` writes what the socket accepts now, and never waits for it.
 * Neither reports why it stopped early: the caller goes on with Node's own calls, which meet the same error.
 *
 * A job works on a duplicate of its descriptor, so the caller may close the original at any time. It keeps its buffers
 * from the garbage collector, but the caller must not reuse them until the job has ended.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <math.h>
#include <node_api.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { page = 4096, chunks_max = 1024 };

typedef void walker(const uint8_t *bytes, size_t length, double *state);

/* The walker overwrites what it is to expect with what it has found. */
typedef union {
  struct { double base, leader_epoch, limit, until_ms, enough_bytes; } expected;
  struct { double end, bytes, max_timestamp; } found;
  double state[5];
} walk;

typedef struct job {
  struct job *next;
  napi_deferred deferred;
  napi_ref buffers;
  int fd;
  bool is_read;
  struct { double position, piece_bytes; walker *walker; walk walk; } read;
  size_t sent_bytes;
  uint32_t count;
  struct iovec chunks[];
} job;

/* The kernel's `sched_attr`, which the C library may lack. */
typedef struct {
  uint32_t size, policy;
  uint64_t flags;
  int32_t nice;
  uint32_t priority;
  uint64_t runtime, deadline, period;
} scheduling;

/* A pool and its threads last until the process ends. There is no cleanup hook, so only the main thread may make one. */
typedef struct {
  pthread_mutex_t lock;
  pthread_cond_t has_job;
  job *first, *last;
  napi_threadsafe_function on_end;
  /* Only the event loop uses these. */
  uint32_t threads, threads_max, jobs;
} pool;

static size_t least(size_t a, size_t b) { return a < b ? a : b; }

/* Returns how many bytes of the target it has filled. */
static size_t read_direct(const job *j, off_t position, size_t piece) {
  char path[32], *target = j->chunks[0].iov_base, *block = j->chunks[1].iov_base;
  size_t done = 0, length = j->chunks[0].iov_len, size = j->chunks[1].iov_len;
  bool is_in_place = target == block + position % page;
  snprintf(path, sizeof path, "/proc/self/fd/%d", j->fd);
  int direct = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);
  if (direct < 0) return 0;
  while (done < length) {
    size_t skip = (position + done) % page, left = (skip + length - done + page - 1) / page * page;
    size_t at = is_in_place ? position % page + done - skip : 0;
    ssize_t count = pread(direct, block + at, least(left, least(piece, size - at)), position + done - skip);
    if (count <= (ssize_t)skip) break;
    count = least(count - skip, length - done);
    if (!is_in_place) memmove(target + done, block + skip, count);
    done += count;
  }
  close(direct);
  return done;
}

static void run_read(job *j) {
  uint8_t *target = j->chunks[0].iov_base;
  off_t position = j->read.position;
  size_t piece = j->read.piece_bytes, length = j->chunks[0].iov_len;
  size_t done = j->count > 1 ? read_direct(j, position, piece) : 0;
  ssize_t count = 0;
  while (done < length && (count = pread(j->fd, target + done, least(length - done, piece), position + done)) > 0) done += count;
  /* After an error nothing counts as read, so that the caller's own read reports it. */
  j->read.walker(target, count < 0 ? 0 : done, j->read.walk.state);
}

static void run_send(job *j) {
  ssize_t count = sendmsg(j->fd, &(struct msghdr){.msg_iov = j->chunks, .msg_iovlen = j->count}, MSG_DONTWAIT | MSG_NOSIGNAL);
  j->sent_bytes = count < 0 ? 0 : count;
}

static void *work(void *data) {
  pool *p = data;
  pthread_setname_np(pthread_self(), "fetch-thread");
  /* Give up the event loop's short time slice (`time-slices.c`), so that the write path goes first. */
  scheduling own = {0};
  if (syscall(SYS_sched_getattr, 0, &own, sizeof own, 0) == 0) {
    own.runtime = 0;
    syscall(SYS_sched_setattr, 0, &own, 0);
  }
  for (;;) {
    pthread_mutex_lock(&p->lock);
    while (p->first == NULL) pthread_cond_wait(&p->has_job, &p->lock);
    job *j = p->first;
    p->first = j->next;
    pthread_mutex_unlock(&p->lock);
    if (j->is_read) run_read(j);
    else run_send(j);
    close(j->fd);
    if (napi_call_threadsafe_function(p->on_end, j, napi_tsfn_nonblocking) != napi_ok) return NULL;
  }
}

static bool set_number(napi_env env, napi_value object, const char *name, double number) {
  napi_value value;
  return napi_create_double(env, number, &value) == napi_ok && napi_set_named_property(env, object, name, value) == napi_ok;
}

static bool get_number(napi_env env, napi_value object, const char *name, double *number) {
  napi_value value;
  return napi_get_named_property(env, object, name, &value) == napi_ok && napi_get_value_double(env, value, number) == napi_ok;
}

static bool make_result(napi_env env, const job *j, napi_value *result) {
  if (!j->is_read) return napi_create_double(env, j->sent_bytes, result) == napi_ok;
  const walk *w = &j->read.walk;
  return napi_create_object(env, result) == napi_ok && set_number(env, *result, "end", w->found.end) &&
         set_number(env, *result, "bytes", w->found.bytes) && set_number(env, *result, "maxTimestamp", w->found.max_timestamp);
}

static void end(napi_env env, napi_value unused, void *context, void *data) {
  (void)unused;
  pool *p = context;
  job *j = data;
  napi_value result;
  if (env == NULL) return;
  if (--p->jobs == 0) napi_unref_threadsafe_function(env, p->on_end);
  napi_delete_reference(env, j->buffers);
  /* This fails only once JavaScript has stopped running, and then nothing awaits the result. */
  if (make_result(env, j, &result)) napi_resolve_deferred(env, j->deferred, result);
  free(j);
}

static napi_value refuse(napi_env env, void *memory, const char *why) {
  free(memory);
  napi_throw_error(env, NULL, why);
  return NULL;
}

static napi_value new_pool(napi_env env, napi_callback_info info) {
  size_t count = 1;
  napi_value arg, name, result;
  pool *p = malloc(sizeof *p);
  if (p == NULL) return refuse(env, NULL, "out of memory");
  *p = (pool){.lock = PTHREAD_MUTEX_INITIALIZER, .has_job = PTHREAD_COND_INITIALIZER};
  if (napi_get_cb_info(env, info, &count, &arg, NULL, NULL) != napi_ok || napi_get_value_uint32(env, arg, &p->threads_max) != napi_ok ||
      napi_create_string_utf8(env, "fetch-thread", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_external(env, p, NULL, NULL, &result) != napi_ok ||
      napi_create_threadsafe_function(env, NULL, NULL, name, 0, 1, NULL, NULL, p, end, &p->on_end) != napi_ok ||
      napi_unref_threadsafe_function(env, p->on_end) != napi_ok)
    return refuse(env, p, "pool(threadsMax)");
  return result;
}

static bool is_size(double number) { return number >= 0 && number < 0x1p53; }

static bool take_range(napi_env env, napi_value range, job *j) {
  walk *w = &j->read.walk;
  w->expected.until_ms = w->expected.enough_bytes = INFINITY;
  return get_number(env, range, "position", &j->read.position) && is_size(j->read.position) &&
         get_number(env, range, "pieceBytes", &j->read.piece_bytes) && is_size(j->read.piece_bytes) &&
         get_number(env, range, "base", &w->expected.base) && get_number(env, range, "leaderEpoch", &w->expected.leader_epoch) &&
         get_number(env, range, "limit", &w->expected.limit);
}

static napi_value begin(napi_env env, napi_callback_info info, bool is_read) {
  size_t count = 5;
  napi_value args[5], item, promise;
  void *walker = NULL;
  pool *p;
  uint32_t chunks;
  int32_t fd;
  if (napi_get_cb_info(env, info, &count, args, NULL, NULL) != napi_ok ||
      napi_get_value_external(env, args[0], (void **)&p) != napi_ok || napi_get_value_int32(env, args[1], &fd) != napi_ok ||
      napi_get_array_length(env, args[2], &chunks) != napi_ok || chunks == 0 || chunks > chunks_max ||
      (is_read && napi_get_value_external(env, args[4], &walker) != napi_ok))
    return refuse(env, NULL, "wrong arguments");
  job *j = malloc(sizeof *j + chunks * sizeof(struct iovec));
  if (j == NULL) return refuse(env, NULL, "out of memory");
  *j = (job){.is_read = is_read, .read.walker = walker, .count = chunks};
  for (uint32_t i = 0; i < chunks; i++)
    if (napi_get_element(env, args[2], i, &item) != napi_ok ||
        napi_get_buffer_info(env, item, &j->chunks[i].iov_base, &j->chunks[i].iov_len) != napi_ok)
      return refuse(env, j, "wrong buffers");
  if (is_read && !take_range(env, args[3], j)) return refuse(env, j, "wrong numbers");
  pthread_t thread;
  if (p->threads <= p->jobs && p->threads < p->threads_max && pthread_create(&thread, NULL, work, p) == 0) p->threads++;
  if (p->threads == 0) return refuse(env, j, "there is no thread");
  if ((j->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0)) < 0) return refuse(env, j, "there is no descriptor");
  if (napi_create_reference(env, args[2], 1, &j->buffers) != napi_ok || napi_create_promise(env, &j->deferred, &promise) != napi_ok ||
      napi_ref_threadsafe_function(env, p->on_end) != napi_ok) {
    if (j->buffers != NULL) napi_delete_reference(env, j->buffers);
    close(j->fd);
    return refuse(env, j, "there is no promise");
  }
  p->jobs++;
  pthread_mutex_lock(&p->lock);
  *(p->first == NULL ? &p->first : &p->last->next) = j;
  p->last = j;
  pthread_mutex_unlock(&p->lock);
  pthread_cond_signal(&p->has_job);
  return promise;
}

static napi_value begin_read(napi_env env, napi_callback_info info) { return begin(env, info, true); }
static napi_value begin_send(napi_env env, napi_callback_info info) { return begin(env, info, false); }

static napi_value view(napi_env env, napi_callback_info info) {
  size_t count = 1, length;
  napi_value arg, result;
  void *bytes;
  if (napi_get_cb_info(env, info, &count, &arg, NULL, NULL) != napi_ok || napi_get_buffer_info(env, arg, &bytes, &length) != napi_ok ||
      napi_create_external_buffer(env, length, bytes, NULL, NULL, &result) != napi_ok)
    return refuse(env, NULL, "view(memory)");
  return result;
}

NAPI_MODULE_INIT() {
  const napi_property_descriptor all[] = {
      {.utf8name = "pool", .method = new_pool},
      {.utf8name = "view", .method = view},
      {.utf8name = "read", .method = begin_read},
      {.utf8name = "send", .method = begin_send},
  };
  return napi_define_properties(env, exports, sizeof all / sizeof *all, all) == napi_ok ? exports : NULL;
}
