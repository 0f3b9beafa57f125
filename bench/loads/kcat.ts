/** kcat as a consumer of all partitions of a topic, which counts the records. */
import { type ChildProcess, spawn } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { eventually } from '../../test/support/waiting.ts'
import { expectAllConsumed } from './load.ts'

/** Printed for each record. */
const mark = '.'.repeat(16)
/** kcat buffers its output, because a write for each record would cost more than the rest of its work. */
const bufferedRecordsMax = 4096 / mark.length
/** Longer than a fetch waits. */
const lastRecordsMs = 700
const catchUpMsMax = 60_000

export class Kcat implements AsyncDisposable {
  readonly #child: ChildProcess
  readonly #closed: Promise<unknown>
  #bytes = 0

  /** On an empty topic it reads at the end of the log from the start. */
  constructor(brokers: string, topic: string) {
    const args = ['-C', '-q', '-b', brokers, '-t', topic, '-o', 'beginning', '-f', mark]
    const child = spawn('kcat', args, { stdio: ['ignore', 'pipe', 'inherit'] })
    child.stdout.on('data', (chunk: Buffer) => {
      this.#bytes += chunk.length
    })
    child.on('error', error => console.log(`kcat: ${error.message}`))
    process.once('exit', () => child.kill('SIGKILL'))
    this.#child = child
    this.#closed = new Promise(resolve => child.on('close', resolve))
  }

  async catchUp(records: number): Promise<void> {
    const isThere = () => this.#bytes / mark.length >= records - bufferedRecordsMax
    await eventually(catchUpMsMax, `kcat to read ${records} records`, isThere, 10)
  }

  /** Ends kcat. */
  async verify(records: number): Promise<void> {
    await this.catchUp(records)
    await sleep(lastRecordsMs)
    this.#child.kill('SIGTERM')
    await this.#closed
    expectAllConsumed(this.#bytes / mark.length, records)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#closed
  }
}
