/** What must hold for jobs with ids, judged only by what clients have sent and received. Times are the simulator's. */

import { storeMsMax } from '../../../src/services/queues/handles/results.ts'
import { isUnfinished } from '../../../src/services/queues/model/found-job.ts'
import type { FoundJob } from '../../../src/wire/queue-operations.ts'

/**
 * How the clients use an id. The jobs of `debounce` and `cancel` are delayed beyond the run; the former replace each
 * other and are promoted at the end. A `tick` comes from a schedule that skips. The job of `abort` is cancelled
 * even if it runs, and that of `lose` has one attempt, which no worker acknowledges.
 */
export type IdUse = 'skip' | 'replace' | 'supersede' | 'debounce' | 'cancel' | 'abort' | 'lose' | 'tick'

const never = Number.POSITIVE_INFINITY

export class TrackedJob {
  readonly use: IdUse
  readonly id: string
  readonly value: string
  readonly sentMs: number
  confirmedMs = never
  place: string | null = null
  /** The place of the job that kept this one out. */
  keptOutBy: string | null = null
  /** The job was in the log by then. */
  knownMs = never
  lastTakeSentMs = 0
  firstAcceptSentMs = never
  endConfirmedMs = never
  cancelConfirmedMs = never
  mayLackResult = false

  constructor(use: IdUse, id: string, value: string, sentMs: number) {
    this.use = use
    this.id = id
    this.value = value
    this.sentMs = sentMs
  }

  get hasRun(): boolean {
    return this.firstAcceptSentMs < never
  }

  /** For a job that nothing cancels: from `knownMs` until this time, it was certainly unfinished. */
  get unfinishedToMs(): number {
    return Math.max(this.firstAcceptSentMs, this.lastTakeSentMs)
  }
}

export interface Lookup {
  readonly id: string
  readonly sentMs: number
  readonly receivedMs: number
  readonly found: FoundJob | null
}

type Violation = readonly [kind: string, text: string]

export const placeOf = ({ partition, offset }: { partition: number; offset: number }) => `${partition}/${offset}`

/** Call when the queue has drained. */
export function* handleViolations(all: readonly TrackedJob[], lookups: readonly Lookup[]): Generator<Violation> {
  const byId = Map.groupBy(all, ({ id }) => id)
  for (const [id, jobs] of byId) {
    const { use, cancelConfirmedMs, lastTakeSentMs } = jobs[0]!
    if (cancelConfirmedMs < lastTakeSentMs) yield ['cancelled job delivered', id]
    if (use === 'skip' || use === 'tick') yield* ofUniqueId(jobs)
    for (const old of use === 'supersede' ? jobs : [])
      if (jobs.some(job => job.sentMs > old.knownMs && job.confirmedMs < old.lastTakeSentMs))
        yield ['replaced job ran', `${id} at ${old.place}`]
    if (use !== 'replace' && use !== 'supersede' && use !== 'debounce') continue
    const ran = jobs.filter(({ hasRun }) => hasRun)
    if (!ran.some(job => jobs.every(({ sentMs }) => sentMs <= job.confirmedMs))) yield ['newest job lost', id]
    if (use === 'debounce' && ran.length > 1) yield ['replaced job ran', `${id} at ${ran.map(({ place }) => place)}`]
  }
  for (const lookup of lookups) yield* ofLookup(lookup, byId.get(lookup.id) ?? [])
}

function* ofUniqueId(jobs: readonly TrackedJob[]): Generator<Violation> {
  for (const job of jobs) {
    if (job.place !== null && !job.hasRun) yield ['job vanished', `${job.id} at ${job.place}`]
    const rival = jobs.find(
      one =>
        one !== job && one.knownMs <= job.knownMs && job.knownMs < Math.min(one.unfinishedToMs, job.unfinishedToMs),
    )
    if (rival !== undefined) yield ['id taken twice', `${job.id} at ${rival.place} and ${job.place}`]
    if (job.keptOutBy !== null && !jobs.some(one => one.place === job.keptOutBy && one.endConfirmedMs >= job.sentMs))
      yield ['free id refused', `${job.id} for the job at ${job.keptOutBy}`]
  }
}

function* ofLookup({ id, sentMs, receivedMs, found }: Lookup, jobs: readonly TrackedJob[]): Generator<Violation> {
  const text = `${id} at ${sentMs} ms: ${JSON.stringify(found)}`
  const known = jobs.filter(({ knownMs }) => knownMs < sentMs)
  // The run is shorter than the time for which results are kept.
  if (found === null) return yield* known.length > 0 ? [['job not found', text] as const] : []
  const job = jobs.find(({ place }) => place === placeOf(found))
  if (job === undefined) yield ['wrong job found', text]
  else if (isUnfinished(found.state)) {
    if (job.endConfirmedMs < sentMs || found.record?.value !== job.value) yield ['wrong job found', text]
  } else if (job.lastTakeSentMs > receivedMs) yield ['finished job came again', text]
  else if (job.use === 'skip' && known.some(one => one.unfinishedToMs > receivedMs)) yield ['job not found', text]
  else if (job.use === 'debounce' && !job.hasRun) yield ['job not found', text]
  else if (job.use === 'lose' && found.state !== 'dead' && receivedMs < job.sentMs + storeMsMax)
    yield ['result lost', text]
  else if (found.state === 'completed' && found.result !== job.value) yield ['wrong result', text]
  else if (found.state !== 'completed' && job.use === 'skip' && !job.mayLackResult) yield ['result lost', text]
}
