/**
 * Makes glibc return freed buffers to the OS. By default, glibc soon serves buffers of up to 32 MiB from its per-thread
 * heaps and keeps the freed space: 60 MiB or more under load. glibc reads its settings only from the environment, so
 * the process re-executes itself with them.
 */
import { accessSync, constants } from 'node:fs'

/**
 * The allocator is tuned only up to this memory limit. Above it, the space that glibc retains is affordable, and
 * reusing memory is faster than mapping new pages.
 */
const limitBytesMax = 2 ** 30
export const allocatorSettings = { MALLOC_MMAP_THRESHOLD_: '131072', MALLOC_ARENA_MAX: '2' }

/**
 * Re-executes the program under the same process ID. Returns if that is unnecessary or impossible. Call it before
 * anything is read or opened.
 */
export function restartForSmallMemory(limitBytes: number): void {
  const { env, execPath, execArgv, argv } = process
  if (process.platform !== 'linux' || limitBytes === 0 || limitBytes > limitBytesMax) return
  if (env['MALLOC_MMAP_THRESHOLD_'] !== undefined) return
  // Only the standard streams survive the exec. An IPC channel to the parent would be lost, and so would a file such as
  // `--config <(…)`.
  const namesDescriptor = [...argv, ...Object.values(env)].some(text => /\/(dev|proc\/self)\/fd\//.test(text ?? ''))
  if (process.send !== undefined || namesDescriptor) return
  try {
    // Check first, because Node aborts if `execve` fails.
    accessSync(execPath, constants.X_OK)
    process.execve?.(execPath, [execPath, ...execArgv, ...argv.slice(1)], { ...allocatorSettings, ...env })
  } catch {
    // This is only tuning. The broker also runs without it.
  }
}
