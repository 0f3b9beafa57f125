/*
 * CRC-32C by carry-less multiplication, 128 bytes per step, for x86-64 processors that have VPCLMULQDQ. `fast-sums.ts`
 * loads it.
 *
 *   crc32c(bytes: Uint8Array, previous: number): number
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

#define WIDE __attribute__((target("sse4.2,pclmul,avx2,vpclmulqdq")))

enum { step = 128, lanes = step / 32 };

/* The constants by which the two halves of a 16-byte lane are multiplied to fold it forward by one step. */
static uint64_t first_half, second_half;

/* x^n modulo the CRC polynomial; bit 31 is x^0. */
static uint32_t power(unsigned n) {
  uint32_t result = 0x80000000;
  while (n-- > 0) result = (result >> 1) ^ (result & 1 ? 0x82f63b78 : 0);
  return result;
}

WIDE static uint32_t in_a_row(uint32_t sum, const uint8_t *at, size_t length) {
  for (uint64_t word; length >= 8; at += 8, length -= 8) {
    memcpy(&word, at, 8);
    sum = (uint32_t)_mm_crc32_u64(sum, word);
  }
  while (length-- > 0) sum = _mm_crc32_u8(sum, *at++);
  return sum;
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
  void *bytes;
  uint32_t previous;
  napi_get_cb_info(env, info, &count, args, NULL, NULL);
  if (napi_get_buffer_info(env, args[0], &bytes, &length) != napi_ok ||
      napi_get_value_uint32(env, args[1], &previous) != napi_ok)
    return refuse(env, "crc32c(bytes, previous)");
  napi_create_uint32(env, ~folded(~previous, bytes, length), &result);
  return result;
}

/*
 * Runs once, however many threads load the add-on. The exponents are adjusted by 1 because a product of two
 * bit-reflected values is one bit short, and by 32 because a CRC is shifted by 32 bits against its bytes.
 */
__attribute__((constructor)) static void prepare(void) {
  first_half = power(8 * step + 32 - 1);
  second_half = power(8 * step - 32 - 1);
}

NAPI_MODULE_INIT() {
  napi_value function;
  __builtin_cpu_init();
  if (!__builtin_cpu_supports("avx2") || !__builtin_cpu_supports("vpclmulqdq"))
    return refuse(env, "this processor has no VPCLMULQDQ");
  napi_create_function(env, "crc32c", NAPI_AUTO_LENGTH, crc32c, NULL, &function);
  napi_set_named_property(env, exports, "crc32c", function);
  return exports;
}
