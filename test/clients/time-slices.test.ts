/** What the real process asks of Linux for its threads. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { getPriority, release } from 'node:os'
import { describe, it } from 'node:test'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'

const ordinary = 0
const batch = 3
const skip = process.platform === 'linux' ? skipWithout('cc', 'nice', 'chrt') : 'needs Linux'

describe('Linux scheduler tuning', { skip, concurrency: true }, () => {
  it('gives the event loop short time slices, and V8’s background threads a lower priority', async () => {
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({ dataDir: dir.path, under: ['nice', '-n', '2'] })
    await tidelog.logs(/add-ons in use: [^;]*time slices/)
    const nice = (more: number) => Math.min(getPriority() + more, 19)
    assert.deepEqual(sharesOf(tidelog, 'MainThread'), [[ordinary, nice(2)]])
    assert.deepEqual(sharesOf(tidelog, 'libuv-worker'), [[ordinary, nice(2)]])
    assert.deepEqual(sharesOf(tidelog, 'V8Worker'), [[batch, nice(7)]])
    const [major = 0, minor = 0] = release().split('.').map(Number)
    const slices = slicesOf(tidelog)
    // Not every kernel that takes them tells them.
    if (major * 100 + minor >= 612 && slices.length > 0) assert.deepEqual([slices[0], Math.max(...slices)], [1e5, 1e8])
  })

  it('is skipped with `tidelog.time.slices=false`, or if the process has its own scheduling policy', async () => {
    await using dir = await tempDir()
    await using off = await Tidelog.start({ dataDir: `${dir.path}/off`, set: { 'tidelog.time.slices': 'false' } })
    await off.logs(/time slices \(tidelog\.time\.slices=false\)/)
    assert.deepEqual(sharesOf(off, 'V8Worker'), [[ordinary, getPriority()]])
    await using given = await Tidelog.start({ dataDir: `${dir.path}/given`, under: ['chrt', '--batch', '0'] })
    await given.logs(/time slices \(this process already has its own scheduling policy\)/)
    assert.deepEqual(sharesOf(given, 'V8Worker'), [[batch, getPriority()]])
  })
})

const threadsOf = ({ pid }: Tidelog) => readdirSync(`/proc/${pid}/task`).map(id => `/proc/${pid}/task/${id}`)

/** The policies and nice values that threads of a name have. */
function sharesOf(tidelog: Tidelog, name: string): number[][] {
  const stats = threadsOf(tidelog).map(thread => readOrNothing(`${thread}/stat`))
  // Behind the name begins field 3; the nice value is 19, the policy 41.
  const fields = stats.filter(stat => stat.includes(`(${name})`)).map(stat => stat.split(') ')[1]!.split(' '))
  return [...new Set(fields.map(field => `${field[38]} ${field[16]}`))].map(pair => pair.split(' ').map(Number))
}

function slicesOf(tidelog: Tidelog): number[] {
  const told = threadsOf(tidelog).map(thread => /^se\.slice\s+:\s+(\d+)/m.exec(readOrNothing(`${thread}/sched`)))
  return told.flatMap(match => (match === null ? [] : [Number(match[1])]))
}

/** Threads come and go. */
function readOrNothing(path: string): string {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    return ''
  }
}
