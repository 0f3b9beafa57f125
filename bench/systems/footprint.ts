/** What a broker takes before anybody does much with it: how long until its first record is stored, and memory. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { asReleased, startApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { residentBytes } from '../../test/support/resident-memory.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { Tidelog } from '../../test/support/tidelog.ts'
import { produceFirst } from '../first-record.ts'
import { type Column, columns, type Figures } from '../table/figures.ts'
import { whyNoKafka } from './brokers.ts'

export const footprint = { start: 'start to the first record: s', idle: 'memory when idle: MiB' } as const

const idleMs = 3_000

export async function measureFootprint(figures: Figures, hasKafka = whyNoKafka() === null): Promise<void> {
  const measure = async (column: Column, start: () => Promise<{ readonly port: number; readonly pid: number }>) => {
    const beganMs = performance.now()
    const { port, pid } = await start()
    await produceFirst(port)
    figures.note(footprint.start, column, (performance.now() - beganMs) / 1000)
    await sleep(idleMs)
    figures.note(footprint.idle, column, residentBytes(pid) / 2 ** 20)
  }
  {
    await using dir = await tempDir()
    await using tidelog = Tidelog.spawn({ dataDir: join(dir.path, 'data') })
    await measure(columns.tidelog, async () => {
      await tidelog.ready()
      return tidelog
    })
  }
  if (!hasKafka) return
  await using stack = new AsyncDisposableStack()
  await measure(columns.kafka, async () => {
    const kafka = await startApacheKafka(asReleased)
    stack.defer(() => kafka.stop())
    return kafka
  })
}
