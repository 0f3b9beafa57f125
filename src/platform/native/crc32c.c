/*
 * CRC-32C for x86-64 processors: by carry-less multiplication if they have VPCLMULQDQ, and otherwise with SSE4.2 alone.
 * `fast-sums.ts` loads it.
 *
 *   crc32c(bytes: Uint8Array, previous: number): number
 *   threeWay: the same, always with SSE4.2 alone
 *   verifyBatches(bytes: Uint8Array, state: Float64Array): void, as `wire/verify-batches.ts` describes it
 *   walker: the same routine for the threads of `fetch-threads.c`
 *
 * A CRC is the remainder of a polynomial division. So 16 bytes can be folded forward: replaced by a value that leaves
 * the same remainder 128 bytes further on, and XORed into the bytes there. Eight such 16-byte lanes are folded in
 * parallel. The last 128 bytes then stand for all earlier ones, and the processor's CRC instruction finishes them and
 * the remaining tail.
 */
#include <immintrin.h>
#include <node_api.h>
#include <stdint.h>
#include <string.h>

#define NARROW __attribute__((target("sse4.2")))
#define WIDE __attribute__((target("sse4.2,pclmul,avx2,vpclmulqdq")))

enum { step = 128, lanes = step / 32, stripe = 256 };

typedef uint32_t routine(uint32_t sum, const uint8_t *at, size_t length);

/* The constants by which the two halves of a 16-byte lane are multiplied to fold it forward by one step. */
static uint64_t first_half, second_half;
/* What each byte of a sum becomes when a stripe of zeros follows. */
static uint32_t shifted[4][256];

/* `value` times x^n, modulo the CRC polynomial; bit 31 is x^0. */
static uint32_t times_power(uint32_t value, unsigned n) {
  while (n-- > 0) value = (value >> 1) ^ (value & 1 ? 0x82f63b78 : 0);
  return value;
}

NARROW static inline uint64_t add_word(uint64_t sum, const uint8_t *at) {
  uint64_t word;
  memcpy(&word, at, 8);
  return _mm_crc32_u64(sum, word);
}

NARROW static uint32_t in_a_row(uint32_t sum, const uint8_t *at, size_t length) {
  for (; length >= 8; at += 8, length -= 8) sum = (uint32_t)add_word(sum, at);
  while (length-- > 0) sum = _mm_crc32_u8(sum, *at++);
  return sum;
}

static inline uint32_t past_stripe(uint32_t sum) {
  return shifted[0][sum & 255] ^ shifted[1][sum >> 8 & 255] ^ shifted[2][sum >> 16 & 255] ^ shifted[3][sum >> 24];
}

/* The CRC instruction takes three cycles, but one can start in each. So three stripes are summed side by side. */
NARROW static uint32_t three_way(uint32_t sum, const uint8_t *at, size_t length) {
  for (; length >= 3 * stripe; at += 3 * stripe, length -= 3 * stripe) {
    uint64_t first = sum, second = 0, third = 0;
#pragma GCC unroll 4
    for (int i = 0; i < stripe; i += 8) {
      first = add_word(first, at + i);
      second = add_word(second, at + stripe + i);
      third = add_word(third, at + 2 * stripe + i);
    }
    sum = past_stripe(past_stripe((uint32_t)first) ^ (uint32_t)second) ^ (uint32_t)third;
  }
  return in_a_row(sum, at, length);
}

WIDE static uint32_t folded(uint32_t sum, const uint8_t *at, size_t length) {
  if (length < 2 * step) return in_a_row(sum, at, length);
  const __m256i by = _mm256_set_epi64x(second_half, first_half, second_half, first_half);
  __m256i carried[lanes];
  memcpy(carried, at, step);
  carried[0] = _mm256_xor_si256(carried[0], _mm256_set_epi64x(0, 0, 0, sum));
  for (at += step, length -= step; length >= step; at += step, length -= step) {
#pragma GCC unroll 4
    for (int i = 0; i < lanes; i++) {
      __m256i first = _mm256_clmulepi64_epi128(carried[i], by, 0x00);
      __m256i second = _mm256_clmulepi64_epi128(carried[i], by, 0x11);
      __m256i there = _mm256_loadu_si256((const __m256i *)at + i);
      carried[i] = _mm256_xor_si256(_mm256_xor_si256(first, there), second);
    }
  }
  uint8_t last[step];
  memcpy(last, carried, step);
  return in_a_row(in_a_row(0, last, step), at, length);
}

static napi_value refuse(napi_env env, const char *why) {
  napi_throw_error(env, NULL, why);
  return NULL;
}

static napi_value crc32c(napi_env env, napi_callback_info info) {
  size_t count = 2, length;
  napi_value args[2], result;
  void *bytes, *chosen;
  uint32_t previous;
  napi_get_cb_info(env, info, &count, args, NULL, &chosen);
  if (napi_get_buffer_info(env, args[0], &bytes, &length) != napi_ok ||
      napi_get_value_uint32(env, args[1], &previous) != napi_ok)
    return refuse(env, "crc32c(bytes, previous)");
  napi_create_uint32(env, ~((routine *)chosen)(~previous, bytes, length), &result);
  return result;
}

static inline int32_t int32_at(const uint8_t *at) {
  uint32_t word;
  memcpy(&word, at, 4);
  return (int32_t)__builtin_bswap32(word);
}

static inline int64_t int64_at(const uint8_t *at) {
  uint64_t word;
  memcpy(&word, at, 8);
  return (int64_t)__builtin_bswap64(word);
}

/* The fastest routine that this processor has. */
static routine *best;

static void walk(const uint8_t *bytes, size_t length, double *state) {
  enum { header_bytes = 61, prefix_bytes = 12, crc_from = 21 };
  const double safe_max = 9007199254740991;
  size_t at = 0;
  double offset = state[0], max_timestamp = -1;
  const double epoch = state[1], limit = state[2], until_ms = state[3], enough_bytes = state[4];
  while (at < enough_bytes && at + header_bytes <= length) {
    const uint8_t *batch = bytes + at;
    int64_t size = (int64_t)int32_at(batch + 8) + prefix_bytes;
    double end = offset + int32_at(batch + 23) + 1, timestamp = (double)int64_at(batch + 35);
    timestamp = timestamp > safe_max ? safe_max : timestamp < -safe_max ? -safe_max : timestamp;
    if (size < header_bytes || (size_t)size > length - at || end <= offset || end > limit) break;
    if ((double)int64_at(batch) != offset || int32_at(batch + 12) != epoch || batch[16] != 2) break;
    if (timestamp >= until_ms) break;
    if (~best(~0u, batch + crc_from, size - crc_from) != (uint32_t)int32_at(batch + 17)) break;
    if (timestamp > max_timestamp) max_timestamp = timestamp;
    offset = end;
    at += size;
  }
  state[0] = offset;
  state[1] = at;
  state[2] = max_timestamp;
}

static napi_value verify_batches(napi_env env, napi_callback_info info) {
  size_t count = 2, length, fields;
  napi_value args[2];
  napi_typedarray_type type;
  void *bytes, *state;
  napi_get_cb_info(env, info, &count, args, NULL, NULL);
  if (napi_get_buffer_info(env, args[0], &bytes, &length) != napi_ok ||
      napi_get_typedarray_info(env, args[1], &type, &fields, &state, NULL, NULL) != napi_ok ||
      type != napi_float64_array || fields < 5)
    return refuse(env, "verifyBatches(bytes, state)");
  walk(bytes, length, state);
  return NULL;
}

/*
 * Runs once, however many threads load the add-on. The exponents are adjusted by 1 because a product of two
 * bit-reflected values is one bit short, and by 32 because a CRC is shifted by 32 bits against its bytes.
 */
__attribute__((constructor)) static void prepare(void) {
  __builtin_cpu_init();
  best = __builtin_cpu_supports("avx2") && __builtin_cpu_supports("vpclmulqdq") ? folded : three_way;
  first_half = times_power(0x80000000, 8 * step + 32 - 1);
  second_half = times_power(0x80000000, 8 * step - 32 - 1);
  for (int bit = 0; bit < 32; bit++) {
    uint32_t moved = times_power(1u << bit, 8 * stripe);
    for (int byte = 0; byte < 256; byte++) shifted[bit / 8][byte] ^= byte >> bit % 8 & 1 ? moved : 0;
  }
}

NAPI_MODULE_INIT() {
  napi_value value;
  if (!__builtin_cpu_supports("sse4.2")) return refuse(env, "this processor has no SSE4.2");
  napi_create_function(env, "crc32c", NAPI_AUTO_LENGTH, crc32c, best, &value);
  napi_set_named_property(env, exports, "crc32c", value);
  napi_create_function(env, "threeWay", NAPI_AUTO_LENGTH, crc32c, three_way, &value);
  napi_set_named_property(env, exports, "threeWay", value);
  napi_create_function(env, "verifyBatches", NAPI_AUTO_LENGTH, verify_batches, NULL, &value);
  napi_set_named_property(env, exports, "verifyBatches", value);
  napi_create_external(env, walk, NULL, NULL, &value);
  napi_set_named_property(env, exports, "walker", value);
  return exports;
}
