/*
 * Sends bytes of a file to a socket without copying them into this process (sendfile(2)), for Node. `send-file.ts`
 * loads it.
 *
 *   send(socket, head, file, position, length): Promise<[sent: number, error: number]>
 *
 * Sends `head`, then `length` bytes of `file` from `position` on, as far as the socket accepts them now. Resolves to
 * the total number of bytes sent, and sendfile's errno (0 for none). It never rejects: a caller that continues with
 * ordinary reads and writes meets any error there. A thread of Node's pool waits for the disk, but nothing waits for
 * the client.
 *
 * The socket's descriptor is duplicated before the call returns, because its number may be reused by the time the
 * thread runs.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <node_api.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>

typedef struct {
  napi_async_work work;
  napi_deferred deferred;
  int socket, file, error;
  off_t position;
  size_t length, head_length, sent;
  char head[];
} sending;

static bool may_go_on(ssize_t count) { return count > 0 || (count < 0 && errno == EINTR); }

/* Runs in a pool thread. sendfile raises SIGPIPE if the client is gone, but Node ignores that signal. */
static void run(napi_env env, void *data) {
  (void)env;
  sending *s = data;
  ssize_t count = 1;
  size_t at = 0;
  while (at < s->head_length && may_go_on(count)) {
    int flags = MSG_DONTWAIT | MSG_NOSIGNAL | (s->length > 0 ? MSG_MORE : 0);
    count = send(s->socket, s->head + at, s->head_length - at, flags);
    if (count > 0) at += (size_t)count;
  }
  size_t left = at == s->head_length ? s->length : 0;
  for (count = 1; left > 0 && may_go_on(count);) {
    count = sendfile(s->socket, s->file, &s->position, left);
    if (count > 0) left -= (size_t)count;
    s->error = count < 0 ? errno : 0;
  }
  s->sent = at == s->head_length ? at + s->length - left : at;
  close(s->socket);
}

static void done(napi_env env, napi_status status, void *data) {
  (void)status;
  sending *s = data;
  napi_value result, sent, error;
  napi_create_array_with_length(env, 2, &result);
  napi_create_int64(env, (int64_t)s->sent, &sent);
  napi_create_int32(env, s->error, &error);
  napi_set_element(env, result, 0, sent);
  napi_set_element(env, result, 1, error);
  napi_resolve_deferred(env, s->deferred, result);
  napi_delete_async_work(env, s->work);
  free(s);
}

static napi_value refuse(napi_env env, const char *why) {
  napi_throw_error(env, NULL, why);
  return NULL;
}

static napi_value begin(napi_env env, napi_callback_info info) {
  size_t count = 5, head_length;
  napi_value args[5], promise, name;
  int32_t socket, file;
  int64_t position, length;
  void *head;
  napi_get_cb_info(env, info, &count, args, NULL, NULL);
  if (count < 5 || napi_get_value_int32(env, args[0], &socket) != napi_ok ||
      napi_get_buffer_info(env, args[1], &head, &head_length) != napi_ok ||
      napi_get_value_int32(env, args[2], &file) != napi_ok || napi_get_value_int64(env, args[3], &position) != napi_ok ||
      napi_get_value_int64(env, args[4], &length) != napi_ok || position < 0 || length < 0)
    return refuse(env, "send(socket, head, file, position, length)");
  sending *s = malloc(sizeof *s + head_length);
  if (s == NULL) return refuse(env, "out of memory");
  *s = (sending){.file = file, .position = position, .length = (size_t)length, .head_length = head_length};
  if (head_length > 0) memcpy(s->head, head, head_length);
  /* If no descriptor is left, the thread sends nothing. */
  s->socket = fcntl(socket, F_DUPFD_CLOEXEC, 0);
  if (napi_create_string_utf8(env, "sendfile", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_promise(env, &s->deferred, &promise) != napi_ok ||
      napi_create_async_work(env, NULL, name, run, done, s, &s->work) != napi_ok ||
      napi_queue_async_work(env, s->work) != napi_ok) {
    close(s->socket);
    free(s);
    return refuse(env, "there is no thread for it");
  }
  return promise;
}

NAPI_MODULE_INIT() {
  napi_value send;
  /* `sendfile-leases.ts` relies on how the page cache behaves with 4 KiB pages. */
  if (sysconf(_SC_PAGESIZE) != 4096) return refuse(env, "pages of this machine are not of 4 KiB");
  napi_create_function(env, "send", NAPI_AUTO_LENGTH, begin, NULL, &send);
  napi_set_named_property(env, exports, "send", send);
  return exports;
}
