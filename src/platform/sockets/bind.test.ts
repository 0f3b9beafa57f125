import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import type { Server } from 'node:net'
import { it } from 'node:test'
import { bind } from './bind.ts'

it('binding to :: falls back to 0.0.0.0 on a kernel without IPv6', { skip: process.platform !== 'linux' }, async () => {
  const bound: string[] = []
  class WithoutIPv6 extends EventEmitter {
    listen({ host }: { host: string }, done: () => void) {
      if (host.includes(':')) return this.emit('error', Object.assign(new Error('no IPv6'), { code: 'EAFNOSUPPORT' }))
      bound.push(host)
      return done()
    }
  }
  const options = { port: 0, portOption: 'port', server: () => new WithoutIPv6() as unknown as Server }
  await bind({ ...options, host: '::' })
  await assert.rejects(bind({ ...options, host: '::1' }), /no IPv6/)
  assert.deepEqual(bound, ['0.0.0.0'])
})
