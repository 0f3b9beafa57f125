/**
 * Checks a history for violated guarantees. The oracle shares no code with the cores and knows no cluster internals. It
 * sees only the responses that clients received, the records they read, and the losses that the run's faults excuse.
 *
 * `take` checks what can be checked immediately, so that a run can stop at the offending event. `finish` runs the
 * checks that need the whole log, after the final read.
 */
import { invariant } from '../../src/base/invariant.ts'
import type { Anomaly, AnomalyKind } from './anomalies.ts'
import type { ProduceRequest, Serial } from './client-gateway.ts'
import { type Guarantees, runFinalChecks } from './final-checks.ts'
import type { History, HistoryEvent } from './history.ts'
import { type BatchFacts, LogOracle, type ReadBaseline, type Sending } from './log-oracle.ts'

/** Limit on the anomalies reported for one history. The first ones are the informative ones. */
const anomaliesMax = 20

export const leastPromised: Guarantees = {
  replicasMin: 1,
  tellsWriterLosses: false,
  leaseMs: null,
  isAcksOneSafe: false,
}

/** Checks a whole history and returns its anomalies. */
export function judge(history: History, promised: Partial<Guarantees> = {}): readonly Anomaly[] {
  const oracle = new Oracle(promised)
  for (const event of history.events) oracle.take(event)
  oracle.finish()
  return oracle.anomalies
}

export class Oracle {
  readonly anomalies: Anomaly[] = []
  readonly #promised: Guarantees
  readonly #logs = new Map<number, LogOracle>()
  /** Indexed by request number. */
  readonly #sendings: (Sending | undefined)[] = []
  readonly #askings: (ReadBaseline | undefined)[] = []
  readonly #batches = new Map<ProduceRequest, BatchFacts>()
  readonly #batchBySerial: (BatchFacts | undefined)[] = []
  /** How often each node has restarted. */
  readonly #starts = new Map<number, number>()
  /** The newest epoch that each producer id has used. */
  readonly #producerEpochs = new Map<number, number>()
  #nowMs = 0

  constructor(promised: Partial<Guarantees> = {}) {
    this.#promised = { ...leastPromised, ...promised }
  }

  take(event: HistoryEvent): void {
    this.#nowMs = event.atMs
    switch (event.type) {
      case 'send':
        this.#send(event.request, event.node, event.batch)
        break
      case 'acknowledged': {
        const sending = this.#sendingOf(event.request)
        const log = this.#logOf(sending.facts.batch.partition)
        log.acknowledged(sending, event.base, event.leaderEpoch, event.atMs)
        break
      }
      case 'refused':
        if (event.isDefinite) this.#refused(this.#sendingOf(event.request).facts, event.error)
        break
      case 'asked':
        this.#askings[event.request] = this.#logOf(event.partition).asked(event, this.#startsOf(event.node))
        break
      case 'read': {
        const asked = this.#askings[event.request]
        invariant(asked !== undefined, 'an answer has a request, and a request one answer')
        this.#askings[event.request] = undefined
        if (event.answer.ok) asked.log.read(asked, event.answer, this.#startsOf(asked.node), event.atMs)
        break
      }
      case 'trim':
        this.#logOf(event.partition).trim(event.offset)
        break
      case 'trimmed':
        this.#logOf(event.partition).trimmed = Math.max(this.#logOf(event.partition).trimmed, event.offset)
        break
      case 'restarted':
        this.#starts.set(event.node, this.#startsOf(event.node) + 1)
        for (const log of this.#logs.values()) log.restarted(event.node)
        break
      case 'destroyed':
        this.#logOf(event.partition).lost(event)
        break
      case 'drained':
        this.#logOf(event.partition).drains.push(event)
        break
    }
  }

  /**
   * Checks the results of the final read. Call it once, after that read. It skips partitions that had no final read.
   */
  finish(): void {
    const batches = [...this.#batches.values()]
    for (const log of this.#logs.values()) {
      if (log.drains.length > 0) runFinalChecks(log, batches, this.#promised, this.#report)
    }
  }

  #send(request: number, node: number, batch: ProduceRequest): void {
    const facts = this.#batches.get(batch) ?? this.#meet(batch)
    facts.possible += 1
    this.#sendings[request] = { facts, node, atMs: this.#nowMs }
  }

  #meet(batch: ProduceRequest): BatchFacts {
    const floor = this.#logOf(batch.partition).acknowledgedEnd
    const facts: BatchFacts = { batch, possible: 0, bases: [], floor }
    this.#batches.set(batch, facts)
    for (const serial of batch.serials) this.#batchBySerial[serial] = facts
    const { producerId, producerEpoch } = batch
    if (producerId >= 0) {
      this.#producerEpochs.set(producerId, Math.max(producerEpoch, this.#producerEpochs.get(producerId) ?? 0))
    }
    return facts
  }

  #refused(facts: BatchFacts, error: string): void {
    const { partition, producerId, producerEpoch } = facts.batch
    this.#logOf(partition).refused(facts)
    if (error !== 'INVALID_PRODUCER_EPOCH' || this.#producerEpochs.get(producerId) !== producerEpoch) return
    const what = `epoch ${producerEpoch} of producer ${producerId} is refused as an old one; there is none newer`
    this.#report('unjustified refusal', `p${partition}: ${what}`)
  }

  #sendingOf(request: number): Sending {
    const sending = this.#sendings[request]
    invariant(sending !== undefined, 'an answer has a request')
    return sending
  }

  #startsOf(node: number): number {
    return this.#starts.get(node) ?? 0
  }

  #logOf(partition: number): LogOracle {
    const known = this.#logs.get(partition)
    if (known !== undefined) return known
    const log = new LogOracle(partition, this.#promised, this.#batchOf, this.#report)
    this.#logs.set(partition, log)
    return log
  }

  readonly #batchOf = (serial: Serial): BatchFacts | undefined => this.#batchBySerial[serial]

  readonly #report = (kind: AnomalyKind, text: string): void => {
    if (this.anomalies.length < anomaliesMax) this.anomalies.push({ kind, text, atMs: this.#nowMs })
  }
}
