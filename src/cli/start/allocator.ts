/**
 * Has the C library give freed buffers back to the system. Left alone, glibc soon takes buffers of up to 32 MiB from its heaps, one for each thread,
 * and keeps the holes: 60 MiB and more under load. It reads its settings only from the environment, so the process starts over with them.
 */
import { accessSync, constants } from 'node:fs'

/** Above this the holes fit, and memory that is used again is faster than new pages. */
const limitBytesMax = 2 ** 30
const settings = { MALLOC_MMAP_THRESHOLD_: '131072', MALLOC_ARENA_MAX: '2' }

/** Replaces the program, under the same process ID, or returns where that is not needed or not possible. Call it before anything is read or opened. */
export function restartForSmallMemory(limitBytes: number): void {
  const { env, execPath, execArgv, argv } = process
  if (process.platform !== 'linux' || limitBytes === 0 || limitBytes > limitBytesMax) return
  if (env['MALLOC_MMAP_THRESHOLD_'] !== undefined) return
  // Only the standard streams stay open: a channel to the parent would be lost, and so would a file such as `--config <(…)`.
  const namesDescriptor = [...argv, ...Object.values(env)].some(text => /\/(dev|proc\/self)\/fd\//.test(text ?? ''))
  if (process.send !== undefined || namesDescriptor) return
  try {
    // Node aborts where the call itself fails.
    accessSync(execPath, constants.X_OK)
    process.execve?.(execPath, [execPath, ...execArgv, ...argv.slice(1)], { ...settings, ...env })
  } catch {
    // This is tuning: the broker runs without it.
  }
}
