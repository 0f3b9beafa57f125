/**
 * Requests short scheduler time slices for the threads on the write path, through the add-on `time-slices.c`, so that
 * they get a CPU as soon as they wake up. Linux runs the thread with the shorter slice first. With equal slices, a
 * record can wait one scheduler tick (4 ms) at each thread while V8 compiles or collects garbage. No thread gets a
 * larger share of CPU time this way (decision 26).
 */
import { readdir, readFile } from 'node:fs/promises'
import { type LoadOptions, loadAddOn } from './add-on.ts'

/** The shortest and the longest slice that Linux accepts since 6.12. Older kernels ignore the setting. */
const sliceNs = { short: 100_000, long: 100_000_000 }
/**
 * The nice increment for V8's worker threads, which gives them a third of a normal thread's CPU share. A higher value
 * would delay garbage collection and the exit of a killed process, because both wait for these threads.
 */
const v8Yields = 5

type Ask = (thread: number, sliceNs: number, yields: number) => boolean

/**
 * Returns whether the time slices could be requested. A thread created later inherits the slice of the thread that
 * creates it.
 */
export async function requestTimeSlices(options: LoadOptions): Promise<boolean> {
  const loaded = await loadAddOn<{ ask: Ask }>({ name: 'time-slices', trial }, options)
  if (loaded === null) return false
  const { ask } = loaded.exports
  if (!ask(process.pid, sliceNs.short, 0)) {
    options.tell('this process already has its own scheduling policy')
    return false
  }
  for (const thread of await readdir('/proc/self/task')) {
    const name = await readFile(`/proc/self/task/${thread}/comm`, 'latin1').catch(() => '')
    if (name.startsWith('V8Worker')) ask(Number(thread), sliceNs.long, v8Yields)
    else if (/^(libuv-worker|iou-wrk|synced-writes)/.test(name)) ask(Number(thread), sliceNs.short, 0)
  }
  return true
}

async function trial() {
  const program = `process.stdout.write(typeof addOn.ask(0, ${sliceNs.long}, ${v8Yields}))`
  return { program, prints: Buffer.from('boolean') }
}
