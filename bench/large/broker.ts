/** One broker in a temporary folder, whose CPU time and longest stall are measured for each piece of work. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../../test/support/tidelog.ts'
import { within } from '../../test/support/waiting.ts'
import { cpuMs, threadCpuMs } from '../process.ts'
import { attempt, type Measurement, type Probe, stepMsMax } from './probe.ts'

const env = { NODE_OPTIONS: `--import=${new URL('stalls.ts', import.meta.url)}` }
const connectsAtOnce = 250
const settle = { everyMs: 200, busyMs: 20, checksMax: 50 }

/** A probe that gets a new broker for each size. */
export function brokerProbe(
  { set = {}, ...sizes }: Omit<Probe, 'run'> & Pick<TidelogOptions, 'set'>,
  run: (broker: MeasuredBroker, size: number) => AsyncIterable<Measurement>,
): Probe {
  return {
    ...sizes,
    async *run({ checkout, size }) {
      if (checkout === null) return
      await using dir = await tempDir()
      const program = join(checkout, 'bin', 'tidelog')
      await using broker = new MeasuredBroker(dir.path, {
        program,
        dataDir: join(dir.path, 'data'),
        httpPort: 0,
        set,
        env,
      })
      await broker.process.ready()
      yield* run(broker, size)
    },
  }
}

export class MeasuredBroker implements AsyncDisposable {
  /** The temporary folder. A probe may put its own files there too. */
  readonly dir: string
  readonly program: string
  process: Tidelog
  readonly #options: TidelogOptions
  readonly #clients = new AsyncDisposableStack()
  #signals = 0

  constructor(dir: string, options: TidelogOptions & { readonly program: string }) {
    this.dir = dir
    this.program = options.program
    this.#options = options
    this.process = Tidelog.spawn(options)
  }

  get url(): string {
    return `http://127.0.0.1:${this.process.httpPort}`
  }

  async connect(): Promise<KafkaClient> {
    return this.#clients.use(await KafkaClient.connect(this.process.port))
  }

  async connectMany(count: number): Promise<KafkaClient[]> {
    const all: KafkaClient[] = []
    while (all.length < count) {
      const length = Math.min(connectsAtOnce, count - all.length)
      all.push(...(await Promise.all(Array.from({ length }, () => this.connect()))))
    }
    return all
  }

  /** Measures `work`, including what the broker does after its last response. The work may add notes. */
  async measure(
    name: string,
    units: number,
    work: (notes: string[]) => Promise<unknown>,
    waitMs = stepMsMax,
  ): Promise<Measurement> {
    await this.#longestStallMs()
    const beganMs = performance.now()
    const cpuBeforeMs = cpuMs(this.process.pid)
    const notes: string[] = []
    const failure = await attempt(() => within(waitMs, 'the end of the work', work(notes)))
    const tookMs = performance.now() - beganMs
    await this.settled()
    const stallMs = await this.#longestStallMs()
    return { name, units, cpuMs: cpuMs(this.process.pid) - cpuBeforeMs, tookMs, stallMs, notes, failure }
  }

  /** Kills the broker and measures its start. Stalls are not measured, because no client is served meanwhile. */
  async measureStart(units: number): Promise<Measurement> {
    await this.process.kill()
    const beganMs = performance.now()
    this.process = Tidelog.spawn(this.#options)
    this.#signals = 0
    await this.process.ready()
    const tookMs = performance.now() - beganMs
    return { name: 'start after a kill', units, cpuMs: cpuMs(this.process.pid), tookMs, notes: [] }
  }

  /** Waits until the event loop has little to do, but for ten seconds at most. */
  async settled(): Promise<void> {
    const loopMs = () => threadCpuMs(this.process.pid, this.process.pid)
    for (let check = 0; check < settle.checksMax; check++) {
      const beforeMs = loopMs()
      await sleep(settle.everyMs)
      if (loopMs() - beforeMs < settle.busyMs) return
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.process.kill()
    await this.#clients.disposeAsync()
  }

  async #longestStallMs(): Promise<number> {
    this.process.signal('SIGUSR2')
    const [, ms] = await this.process.logs(new RegExp(`^stall ${++this.#signals}: (.*)\\n`, 'm'), stepMsMax)
    return Number(ms)
  }
}
