/**
 * `/metrics`: the text that Prometheus reads, made with turns for others in between. Who asks within two seconds of another
 * gets the same text, so that no number of scrapers costs more than one; then it is forgotten, as it may be long.
 */
import { exporterMetrics } from './exporter-metrics.ts'
import { packedStream } from './gzip.ts'
import { linesOf, type Metric } from './metric.ts'
import { nodeMetrics } from './node-metrics.ts'
import { takeSnapshot } from './snapshot.ts'
import type { Snapshot } from './snapshot-types.ts'
import { breathe, type Subject } from './subject.ts'

const keptMsMax = 2_000
/** Written without a breath. */
const linesMax = 2_000

export const allMetrics: readonly Metric[] = [...nodeMetrics, ...exporterMetrics]

type Form = 'text' | 'gzip'

export class MetricsPage {
  readonly contentType = 'text/plain; version=0.0.4; charset=utf-8'
  readonly #subject: Subject
  readonly #pages = new Map<Form, Promise<Buffer>>()

  constructor(subject: Subject) {
    this.#subject = subject
  }

  as(form: Form): Promise<Buffer> {
    const known = this.#pages.get(form)
    if (known !== undefined) return known
    const page = this.#make(form)
    const forget = () => this.#pages.delete(form)
    this.#pages.set(form, page)
    page.then(() => this.#subject.clock.setTimer(keptMsMax, forget), forget)
    return page
  }

  /** Packed as it is written, so that the long text is never held. */
  async #make(form: Form): Promise<Buffer> {
    const pieces = piecesOf(await takeSnapshot(this.#subject))
    if (form === 'gzip') return packedStream(pieces)
    const parts: Buffer[] = []
    for await (const piece of pieces) parts.push(Buffer.from(piece))
    return Buffer.concat(parts)
  }
}

async function* piecesOf(snapshot: Snapshot): AsyncGenerator<string> {
  let text = ''
  let lines = 0
  for (const metric of allMetrics) {
    for (const line of linesOf(metric, snapshot)) {
      text += line
      if (++lines % linesMax > 0) continue
      yield text
      text = ''
      await breathe()
    }
  }
  yield text
}
