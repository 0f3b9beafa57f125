/*
 * Sets a thread's time slice and scheduling policy on Linux (sched_setattr(2)), for Node. `time-slices.ts` loads it.
 *
 *   ask(thread, sliceNs, yields): boolean
 *
 * `yields` is added to the thread's nice value. If it is above 0, the thread also gets the batch policy, so it preempts
 * no other thread when it wakes up. Returns false, and changes nothing, if the thread is gone or already has a policy
 * other than the default.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <node_api.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ORDINARY = 0, BATCH = 3 };

/* The first version of the kernel's `struct sched_attr`, which most C libraries do not declare. */
typedef struct {
  uint32_t size, policy;
  uint64_t flags;
  int32_t nice;
  uint32_t priority;
  uint64_t slice_ns, deadline_ns, period_ns;
} share;

static napi_value ask(napi_env env, napi_callback_info info) {
  size_t count = 3;
  napi_value args[3], result;
  int32_t thread, slice_ns, yields;
  napi_get_cb_info(env, info, &count, args, NULL, NULL);
  if (napi_get_value_int32(env, args[0], &thread) != napi_ok || napi_get_value_int32(env, args[1], &slice_ns) != napi_ok ||
      napi_get_value_int32(env, args[2], &yields) != napi_ok) {
    napi_throw_error(env, NULL, "ask(thread, sliceNs, yields)");
    return NULL;
  }
  share now = {0};
  long outcome = syscall(SYS_sched_getattr, thread, &now, sizeof now, 0);
  bool is_ordinary = outcome == 0 && now.policy == ORDINARY;
  if (is_ordinary) {
    now.slice_ns = (uint64_t)slice_ns;
    now.policy = yields > 0 ? BATCH : ORDINARY;
    now.nice += yields;
    outcome = syscall(SYS_sched_setattr, thread, &now, 0);
  }
  if (outcome < 0 && errno != ESRCH) {
    napi_throw_error(env, NULL, strerror(errno));
    return NULL;
  }
  napi_get_boolean(env, is_ordinary && outcome == 0, &result);
  return result;
}

NAPI_MODULE_INIT() {
  napi_value function;
  napi_create_function(env, "ask", NAPI_AUTO_LENGTH, ask, NULL, &function);
  napi_set_named_property(env, exports, "ask", function);
  return exports;
}
