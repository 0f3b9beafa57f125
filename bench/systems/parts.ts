/** What the table is measured in: brokers that wait side by side, and parts that take a few seconds each, in any order and as often as one likes. */
import { tempDir } from '../../test/support/temp-dir.ts'
import { compile } from '../compile.ts'
import { buildPaced, writtenFile } from '../pace.ts'
import { buildClient } from '../rdkafka.ts'
import { Figures } from '../table/figures.ts'
import { measureBesideReader } from './beside-reader.ts'
import { startBrokers } from './brokers.ts'
import { buildWalrus, measureEmbedded } from './embedded.ts'
import { measureFootprint } from './footprint.ts'
import { measurePartitions } from './many-partitions.ts'
import { measureSmallCommits } from './small-commits.ts'
import { loads, measureEven, measureThroughput, type Tools, warmUp } from './throughput.ts'

export interface Parts extends AsyncDisposable {
  readonly run: Readonly<Record<PartName, (figures: Figures) => Promise<void>>>
}

const seconds = { commits: 3, reader: 3, partitions: 5, embedded: 2 }

export const partNames = [
  ...(['large', 'small', 'even', 'commits', 'reader', 'footprint', 'embedded', 'partitions'] as const),
]
export type PartName = (typeof partNames)[number]

/** Null, after a word about it, where the clients cannot be compiled. */
export async function openParts(release: string | undefined): Promise<Parts | null> {
  await using stack = new AsyncDisposableStack()
  const producer = stack.use(await buildClient('producer'))
  const consumer = stack.use(await buildClient('consumer'))
  const paced = stack.use(await buildPaced())
  const pacedLibrdkafka = stack.use(await compile('rdkafka-paced', ['rdkafka']))
  const floor = stack.use(await compile('floor'))
  const throwaway = stack.use(await compile('throwaway'))
  if (producer === null || consumer === null || paced === null) return null
  if (pacedLibrdkafka === null || floor === null || throwaway === null) return null
  const file = await writtenFile(stack.use(await tempDir()).path)
  const tools: Tools = { producer, consumer, paced, pacedLibrdkafka, floor, throwaway, file }
  const walrus = buildWalrus()
  const brokers = stack.use(await startBrokers(release))
  await warmUp(brokers, tools)
  await measureEmbedded(null, seconds.embedded, new Figures())
  const opened = stack.move()
  return {
    run: {
      large: figures => measureThroughput(loads[0], brokers, tools, figures),
      small: figures => measureThroughput(loads[1], brokers, tools, figures),
      even: figures => measureEven(brokers, tools, figures),
      commits: figures => measureSmallCommits(brokers, tools, seconds.commits, figures),
      reader: figures => measureBesideReader(brokers, tools, seconds.reader, figures),
      footprint: measureFootprint,
      embedded: figures => measureEmbedded(walrus, seconds.embedded, figures),
      partitions: figures => measurePartitions(seconds.partitions, figures),
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  }
}
