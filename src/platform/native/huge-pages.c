/*
 * Asks Linux for transparent huge pages (madvise(2)), for Node. `huge-pages.ts` loads it.
 *
 *   advise(memory, bytes): number
 *
 * Finds the first huge page boundary in `memory`, advises the kernel about the `bytes` after it, and returns its
 * offset. Throws if the kernel refuses, or if `memory` ends too early.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <node_api.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

/* Must match `hugePageBytes` in `aligned-memory.ts`. */
enum { huge_page = 2 << 20 };

static napi_value refuse(napi_env env, const char *why) {
  napi_throw_error(env, NULL, why);
  return NULL;
}

static napi_value advise(napi_env env, napi_callback_info info) {
  size_t count = 2, length;
  napi_value args[2], result;
  void *memory;
  uint32_t bytes;
  napi_get_cb_info(env, info, &count, args, NULL, NULL);
  if (napi_get_buffer_info(env, args[0], &memory, &length) != napi_ok || napi_get_value_uint32(env, args[1], &bytes) != napi_ok)
    return refuse(env, "advise(memory, bytes)");
  size_t offset = -(uintptr_t)memory % huge_page;
  if (offset > length || bytes > length - offset) return refuse(env, "the memory is too short");
  if (madvise((char *)memory + offset, bytes, MADV_HUGEPAGE) < 0) return refuse(env, strerror(errno));
  napi_create_uint32(env, (uint32_t)offset, &result);
  return result;
}

NAPI_MODULE_INIT() {
  napi_value function;
  napi_create_function(env, "advise", NAPI_AUTO_LENGTH, advise, NULL, &function);
  napi_set_named_property(env, exports, "advise", function);
  return exports;
}
