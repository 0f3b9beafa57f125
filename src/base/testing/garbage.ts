/** What of a test's world is still held, told by the garbage collector. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** All that nobody holds is gone when it returns. */
export function collectGarbage(): void {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
}

/** The size of the heap after a full collection. */
export function heapBytes(): number {
  collectGarbage()
  return process.memoryUsage().heapUsed
}

/** How many of them somebody holds. In a turn of its own: what was looked at in this one stays until it is over. */
export async function countHeld(things: readonly WeakRef<object>[]): Promise<number> {
  await new Promise(resolve => setImmediate(resolve))
  collectGarbage()
  return things.filter(thing => thing.deref() !== undefined).length
}
