import assert from 'node:assert/strict'
import { test } from 'node:test'
import { crc32c as nativeCrc32c } from '@node-rs/crc32'
import { crc32c, crc32cShort, joinCrc32c } from './crc32c.ts'
import { Prng } from './prng.ts'

test('every CRC-32C routine gives the standard check value', () => {
  const digits = Buffer.from('123456789')
  assert.equal(crc32c(digits), 0xe3069283)
  assert.equal(crc32cShort(digits), 0xe3069283)
  assert.equal(nativeCrc32c(digits), 0xe3069283)
})

test('CRC-32C matches the test vectors of RFC 3720, B.4', () => {
  assert.equal(crc32c(Buffer.alloc(0)), 0)
  assert.equal(crc32c(Buffer.alloc(32)), 0x8a9136aa)
  assert.equal(crc32c(Buffer.alloc(32, 0xff)), 0x62a8ab43)
  assert.equal(crc32c(Buffer.from(Array.from({ length: 32 }, (_, i) => i))), 0x46dd794e)
})

test('the native and portable CRC-32C routines agree at every length up to 700 bytes', () => {
  const prng = new Prng(1)
  for (let length = 0; length <= 700; length++) {
    const bytes = prng.bytes(length)
    const wanted = nativeCrc32c(bytes, 0)
    assert.equal(crc32cShort(bytes), wanted, `${length} bytes`)
    assert.equal(crc32c(bytes), wanted, `${length} bytes`)
  }
})

test('a checksum can be computed in parts, and over unaligned views', () => {
  const prng = new Prng(2)
  const bytes = prng.bytes(5000)
  const whole = nativeCrc32c(bytes, 0)
  for (let i = 0; i < 500; i++) {
    const cut = prng.between(0, bytes.length + 1)
    const first = prng.chance(0.5) ? crc32cShort : crc32c
    const second = prng.chance(0.5) ? crc32cShort : crc32c
    assert.equal(second(bytes.subarray(cut), first(bytes.subarray(0, cut))), whole, `cut at ${cut}`)
  }
})

test('the checksums of two adjacent ranges combine into the checksum of both', () => {
  const prng = new Prng(4)
  const bytes = prng.bytes(70_000)
  for (const length of [0, 1, 2, 3, 255, 256, 65_536, ...Array.from({ length: 100 }, () => prng.between(0, 70_000))]) {
    const first = bytes.subarray(0, 70_000 - length)
    const second = bytes.subarray(70_000 - length)
    assert.equal(joinCrc32c(crc32c(first), crc32c(second), length), crc32c(bytes), `${length} bytes behind`)
  }
})

test('any flipped bit changes the checksum', () => {
  const prng = new Prng(3)
  const bytes = prng.bytes(200)
  const sum = crc32c(bytes)
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const flipped = Buffer.from(bytes)
    flipped[bit >> 3]! ^= 1 << (bit & 7)
    assert.notEqual(crc32c(flipped), sum, `bit ${bit}`)
  }
})
