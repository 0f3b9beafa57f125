import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isDiskFull, isTransient, systemCode, TidelogError } from './errors.ts'

/** As Node makes them of what libuv has no name for. */
function unnamed(errno: number): Error {
  const text = `Unknown system error ${errno}`
  return Object.assign(new Error(`${text}: ${text}, write`), { code: text, errno, syscall: 'write' })
}

test('an exceeded disk quota (EDQUOT) counts as a full disk, although Node has no name for it', () => {
  // Linux; macOS and the BSDs.
  for (const errno of [-122, -69]) {
    assert.equal(systemCode(unnamed(errno)), 'EDQUOT')
    assert.ok(isDiskFull(unnamed(errno)) && isTransient(unnamed(errno)))
  }
  assert.equal(systemCode(unnamed(-9999)), null)
  assert.ok(!isTransient(unnamed(-9999)))
})

test('error codes of tidelog and of Node are not mistaken for system error codes', () => {
  assert.equal(systemCode(new TidelogError('DISK_FULL', 'no room')), null)
  assert.ok(isDiskFull(new TidelogError('DISK_FULL', 'no room')))
  assert.equal(systemCode(Object.assign(new Error('x'), { code: 'ERR_INVALID_ARG_TYPE' })), null)
})
