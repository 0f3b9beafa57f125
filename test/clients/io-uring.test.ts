/** io_uring in the real process: how it comes, and what happens on machines that have none to give. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync, readlinkSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { withoutRing } from '../support/both-ways.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { withoutStrace } from '../support/strace.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../support/tidelog.ts'
import { findTool } from '../support/tools.ts'

const isOn = /native add-ons in use: io_uring/
const setTo = (value: string) => ({ set: { 'tidelog.io.uring': value } })
const linesOf = (tidelog: Tidelog) => tidelog.stderr.split('\n').filter(line => line.includes('io_uring'))

describe('io_uring', { skip: withoutRing }, () => {
  it('set to `auto`, is enabled while a client produces, and is then used to write the journal', async () => {
    await keepsAll(setTo('auto'), async (tidelog, send) => {
      let hasCome = false
      const coming = tidelog.logs(isOn).finally(() => {
        hasCome = true
      })
      while (!hasCome) await send(1)
      await coming
      const count = () => requestsOf(tidelog) + syncedWritesOf(tidelog)
      const before = count()
      await send(20)
      assert.ok(count() >= before + 20, `${count() - before} writes`)
      assert.equal(linesOf(tidelog).length, 1)
    })
  })

  it('set to `on`, is enabled before storage is opened', async () => {
    await keepsAll(setTo('on'), async (tidelog, send) => {
      await tidelog.logs(/through io_uring.*storage is open/s)
      await send(3)
    })
  })

  it('set to `off`, is not used', async () => {
    await keepsAll(setTo('off'), async (tidelog, send) => {
      await tidelog.logs(/not in use: io_uring \(tidelog\.io\.uring=off\)/)
      await send(20)
      assert.deepEqual([linesOf(tidelog).length, requestsOf(tidelog), syncedWritesOf(tidelog)], [1, 0, 0])
    })
  })

  const refusals = {
    'a kernel without io_uring': ['io_uring_setup:error=ENOSYS', /io_uring_setup: Function not implemented/],
    'a system that forbids io_uring': ['io_uring_setup:error=EPERM', /io_uring_setup: Operation not permitted/],
    'seccomp kills io_uring_register': ['io_uring_register:signal=SIGSYS', /ended with SIGSYS/],
    'io_uring_register fails with EMFILE': ['io_uring_register:error=EMFILE', /io_uring_register: Too many open/],
  } as const
  for (const [machine, [inject, why]] of Object.entries(refusals)) {
    it(`${machine}: the broker falls back to threads, and logs one warning`, { skip: withoutStrace }, async () => {
      const trace = ['-e', 'trace=io_uring_setup,io_uring_register', '-e', `inject=${inject}`]
      const under = ['strace', '-D', '-f', '-qq', '-o', '/dev/null', ...trace]
      await keepsAll({ ...setTo('on'), under }, async (tidelog, send) => {
        await send(30)
        mustTell(tidelog, why)
      })
    })
  }

  it('no C compiler: the broker falls back to threads, and logs one warning', async () => {
    await using dir = await tempDir()
    symlinkSync(process.execPath, join(dir.path, 'node'))
    symlinkSync(findTool('find') as string, join(dir.path, 'find'))
    const env = { PATH: dir.path, XDG_CACHE_HOME: join(dir.path, 'cache'), CACHE_DIRECTORY: '' }
    await keepsAll({ ...setTo('on'), env }, async (tidelog, send) => {
      await send(3)
      mustTell(tidelog, /there is no C compiler/)
      await tidelog.logs(
        /in use: none; not in use: io_uring \(there is no C compiler \(cc\)\), time slices \(there is no C/,
      )
    })
  })
})

function mustTell(tidelog: Tidelog, why: RegExp): void {
  const [line, ...more] = tidelog.logged('warn')
  assert.match(line ?? '', /files are read and written by threads, without io_uring/)
  assert.match(line ?? '', why)
  assert.deepEqual(more, [])
}

/** What `work` has sent is there after a kill, for a broker that has threads only. */
async function keepsAll(
  options: Omit<TidelogOptions, 'dataDir'>,
  work: (tidelog: Tidelog, send: (count: number) => Promise<void>) => Promise<void>,
): Promise<void> {
  await using dir = await tempDir()
  const sent: string[] = []
  {
    await using tidelog = await Tidelog.start({ dataDir: dir.path, ...options })
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic('tides')
    await work(tidelog, async count => {
      for (let i = 0; i < count; i++) {
        const value = `value ${sent.length}`
        const { error } = await client.produce('tides', 0, buildBatch([{ value, timestampMs: Date.now() }]))
        assert.equal(error, 'NONE')
        sent.push(value)
      }
    })
  }
  await using tidelog = await Tidelog.start({ dataDir: dir.path, ...setTo('off') })
  await using client = await KafkaClient.connect(tidelog.port)
  const records = (await client.readAll('tides', 0)).flatMap(batch => batch.records)
  assert.deepEqual(
    records.map(({ value }) => String(value)),
    sent,
  )
}

/** As the kernel counts them, of the ring with 64 slots; Node has a larger one of its own. */
function requestsOf({ pid }: Tidelog): number {
  for (const fd of readdirSync(`/proc/${pid}/fd`)) {
    try {
      if (!readlinkSync(`/proc/${pid}/fd/${fd}`).includes('io_uring')) continue
      const facts = readFileSync(`/proc/${pid}/fdinfo/${fd}`, 'utf8')
      if (/^SqMask:\s+0x3f$/m.test(facts)) return Number(/^SqHead:\s+(\d+)/m.exec(facts)?.[1])
    } catch {
      // Closed meanwhile.
    }
  }
  return 0
}

/** The add-on's own thread makes the journal's writes that bypass the page cache. It follows each with one write that wakes the event loop. */
function syncedWritesOf({ pid }: Tidelog): number {
  const read = (id: string, file: string) => readFileSync(`/proc/${pid}/task/${id}/${file}`, 'latin1')
  const thread = readdirSync(`/proc/${pid}/task`).find(id => read(id, 'comm') === 'synced-writes\n')
  return thread === undefined ? 0 : Math.ceil(Number(/^syscw: (\d+)/m.exec(read(thread, 'io'))?.[1]) / 2)
}
