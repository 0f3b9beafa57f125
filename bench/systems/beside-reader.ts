/** What a steady producer waits while somebody reads what he has missed, as fast as he gets it. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { p99 } from '../pace.ts'
import { makeIdle } from '../process.ts'
import { columns, type Figures } from '../table/figures.ts'
import { type Broker, type Brokers, createTopic, deleteTopic } from './brokers.ts'
import { besideTidelog, cold, forgetFiles, type Tools } from './throughput.ts'

export const besideReader = {
  alone: 'a record at 1,000/s, p99, ms',
  beside: 'the same beside a reader, p99, ms',
} as const

const rate = 1_000
const valueBytes = 100
const topic = 'steady'

export async function measureBesideReader(
  brokers: Brokers,
  tools: Tools,
  seconds: number,
  figures: Figures,
): Promise<void> {
  for (const broker of besideTidelog(brokers.all, columns.kafka)) {
    await createTopic(broker, topic, 1)
    const produce = () => tools.paced.produce({ rate, seconds }, broker.port, topic, valueBytes)
    figures.note(besideReader.alone, broker.column, p99(await produce()))
    forgetFiles(broker.dataDir)
    const ended = new AbortController()
    const reading = readAgain(broker, tools.consumer.path, ended.signal)
    figures.note(besideReader.beside, broker.column, p99(await produce()))
    ended.abort()
    await reading
    await deleteTopic(broker, topic)
  }
}

/** From the disk, then from the system's memory. The client gets what others leave of the processors, as if it were on another machine. */
async function readAgain(broker: Broker, consumer: string, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const child = spawn(consumer, [`127.0.0.1:${broker.port}`, cold.topic, cold.partitions, cold.records].map(String), {
      stdio: 'ignore',
    })
    const stop = () => child.kill()
    signal.addEventListener('abort', stop)
    makeIdle(child.pid as number)
    await once(child, 'close')
    signal.removeEventListener('abort', stop)
  }
}
