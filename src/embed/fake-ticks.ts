/**
 * Detects a faked `process.nextTick`, which Node's own sockets need. If a test has faked the real function (Vitest does
 * on request; Jest fakes only a copy), no port can be opened or closed. tidelog cannot work around that, so it throws
 * an error instead of hanging.
 */
import { PassThrough } from 'node:stream'
import { isFake } from '../base/fake-timers.ts'
import { nextIteration } from '../platform/real-time.ts'
import { wrongUse } from './failure.ts'

/** Runs `work` at once unless `process.nextTick` is a fake. Throws `USAGE` if that fake stops Node's streams. */
export function withWorkingSockets<T>(work: () => Promise<T>): Promise<T> {
  return isFake(process.nextTick, 'nextTick') ? mustHaveTicks().then(work) : work()
}

async function mustHaveTicks(): Promise<void> {
  let hasClosed = false
  new PassThrough().destroy().on('close', () => {
    hasClosed = true
  })
  await nextIteration()
  if (!hasClosed) {
    throw wrongUse("process.nextTick is faked, which stops Node's own sockets; leave 'nextTick' out of toFake.")
  }
}
