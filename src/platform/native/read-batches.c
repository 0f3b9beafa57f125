/*
 * Reads record batches from a segment file and verifies their checksums, in a thread of Node's pool. `read-batches.ts`
 * loads it.
 *
 *   read(checksum, file, target, position, pieceBytes, mayBypass): Promise<[count, verified, hasBypassed]>
 *
 * `checksum` is the `routine` of `crc32c.c`. A batch begins at `position`. `verified` is the length of the whole
 * batches at the start of `target` that match their checksums. With `mayBypass`, a range that is mostly not in the page
 * cache is read past it. The promise never rejects: after a short count, an ordinary read meets the error.
 */
#define _GNU_SOURCE
#include <endian.h>
#include <fcntl.h>
#include <errno.h>
#include <node_api.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { block = 4096, huge_page = 2 << 20, cachestat_call = 451 };
/* Positions in a batch's header. */
enum { length_at = 8, length_end = 12, checksum_at = 17, checksum_end = 21, header_end = 61 };

typedef struct {
  napi_async_work work;
  napi_deferred deferred;
  napi_ref held;
  uint32_t (*checksum)(uint32_t, const uint8_t *, size_t);
  uint8_t *target, *aligned;
  int32_t file;
  int64_t position;
  uint32_t piece;
  size_t length, count, verified;
  bool bypasses;
} reading;

/* Huge pages for direct reads, linked by their first word. There are as many as reads were ever in flight at once. */
static __thread uint8_t *idle;

static uint8_t *take_aligned(void) {
  uint8_t *memory = idle;
  if (memory != NULL) memcpy(&idle, memory, sizeof idle);
  else if ((memory = aligned_alloc(huge_page, huge_page)) != NULL) madvise(memory, huge_page, MADV_HUGEPAGE);
  return memory;
}

static size_t least(size_t a, size_t b) { return a < b ? a : b; }

static bool is_uncached(const reading *r) {
  uint64_t range[2] = {(uint64_t)r->position, r->length}, pages[5];
  return syscall(cachestat_call, r->file, range, pages, 0) == 0 && pages[0] * block < r->length / 2;
}

/* Copying from a huge page costs less than pinning the target's many small pages, and needs no aligned target. */
static void read_directly(reading *r) {
  char path[32];
  snprintf(path, sizeof path, "/proc/self/fd/%d", r->file);
  int direct = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);
  if (direct < 0) return;
  while (r->count < r->length) {
    size_t at = (size_t)r->position + r->count, before = at % block, left = r->length - r->count;
    size_t blocks = (before + least(left, r->piece) + block - 1) / block;
    ssize_t count = pread(direct, r->aligned, least(blocks * block, huge_page), (off_t)(at - before));
    if (count <= (ssize_t)before) break;
    size_t wanted = least((size_t)count - before, left);
    memcpy(r->target + r->count, r->aligned + before, wanted);
    r->count += wanted;
  }
  close(direct);
}

static uint32_t number_at(const uint8_t *at) {
  uint32_t number;
  memcpy(&number, at, sizeof number);
  return be32toh(number);
}

static void run(napi_env env, void *data) {
  (void)env;
  reading *r = data;
  if (r->aligned != NULL && is_uncached(r)) read_directly(r);
  r->bypasses = r->count > 0;
  while (r->count < r->length) {
    ssize_t count = pread(r->file, r->target + r->count, least(r->length - r->count, r->piece), r->position + (off_t)r->count);
    if (count <= 0) break;
    r->count += (size_t)count;
  }
  while (r->count - r->verified >= header_end) {
    const uint8_t *batch = r->target + r->verified;
    size_t length = (size_t)number_at(batch + length_at) + length_end;
    if (length < header_end || length > r->count - r->verified) break;
    if (~r->checksum(~0u, batch + checksum_end, length - checksum_end) != number_at(batch + checksum_at)) break;
    r->verified += length;
  }
}

static void release(napi_env env, reading *r) {
  if (r->aligned != NULL) idle = memcpy(r->aligned, &idle, sizeof idle);
  if (r->held != NULL) napi_delete_reference(env, r->held);
  if (r->work != NULL) napi_delete_async_work(env, r->work);
  free(r);
}

static void done(napi_env env, napi_status status, void *data) {
  (void)status;
  reading *r = data;
  size_t numbers[] = {r->count, r->verified, r->bypasses};
  napi_value result, number;
  napi_create_array_with_length(env, 3, &result);
  for (uint32_t i = 0; i < 3; i++) {
    napi_create_int64(env, (int64_t)numbers[i], &number);
    napi_set_element(env, result, i, number);
  }
  napi_resolve_deferred(env, r->deferred, result);
  release(env, r);
}

static napi_value refuse(napi_env env, const char *why) {
  napi_throw_error(env, NULL, why);
  return NULL;
}

static napi_value begin(napi_env env, napi_callback_info info) {
  size_t count = 6;
  napi_value args[6], promise, name;
  reading *r = calloc(1, sizeof *r);
  if (r == NULL) return refuse(env, "out of memory");
  napi_get_cb_info(env, info, &count, args, NULL, NULL);
  bool is_valid = napi_get_value_external(env, args[0], (void **)&r->checksum) == napi_ok &&
                  napi_get_value_int32(env, args[1], &r->file) == napi_ok &&
                  napi_get_buffer_info(env, args[2], (void **)&r->target, &r->length) == napi_ok &&
                  napi_get_value_int64(env, args[3], &r->position) == napi_ok && r->position >= 0 &&
                  napi_get_value_uint32(env, args[4], &r->piece) == napi_ok &&
                  napi_get_value_bool(env, args[5], &r->bypasses) == napi_ok;
  if (r->bypasses) r->aligned = take_aligned();
  if (is_valid && napi_create_reference(env, args[2], 1, &r->held) == napi_ok &&
      napi_create_string_utf8(env, "read batches", NAPI_AUTO_LENGTH, &name) == napi_ok &&
      napi_create_promise(env, &r->deferred, &promise) == napi_ok &&
      napi_create_async_work(env, NULL, name, run, done, r, &r->work) == napi_ok &&
      napi_queue_async_work(env, r->work) == napi_ok)
    return promise;
  release(env, r);
  return refuse(env, is_valid ? "there is no thread for it" : "read(checksum, file, target, position, pieceBytes, mayBypass)");
}

NAPI_MODULE_INIT() {
  napi_value function;
  if (syscall(cachestat_call, -1, NULL, NULL, 0) == 0 || errno != EBADF)
    return refuse(env, "the system refuses cachestat, which came with Linux 6.5");
  napi_create_function(env, "read", NAPI_AUTO_LENGTH, begin, NULL, &function);
  napi_set_named_property(env, exports, "read", function);
  return exports;
}
