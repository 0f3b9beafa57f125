/** Clients that add, replace, look up, cancel and promote jobs by id, workers that return results, and a schedule that skips. */
import type { Prng } from '../../../src/base/prng.ts'
import type { Done } from '../../../src/engine/api/refusals.ts'
import type { Gateway } from '../../../src/services/gateway/gateway.ts'
import { kindOfRefusal } from '../../../src/services/gateway/refusal-kinds.ts'
import type { Acknowledgement, TakenRecord } from '../../../src/services/queues/model/api.ts'
import { isUnfinished } from '../../../src/services/queues/model/found-job.ts'
import { queuesOf } from '../../../src/services/queues/service.ts'
import { type Feature, startLimitMs } from '../cluster.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import type { NodesRun } from '../run.ts'
import { groupId, jobsTopic as topic } from './context.ts'
import { handleViolations, type IdUse, type Lookup, placeOf, TrackedJob } from './handle-oracle.ts'

const hourMs = 3_600_000
const finishLimitMs = 120_000
const lateMsMax = 3_000

const hasOwnId = (use: IdUse) => use === 'cancel' || use === 'abort' || use === 'lose'

export class HandleUsers implements Feature {
  readonly #run: NodesRun
  readonly #client: KafkaClient
  readonly #partitions: number
  /** By value, and ticks by place. */
  readonly #jobs = new Map<string, TrackedJob>()
  readonly #lookups: Lookup[] = []
  #adding = 0
  #isDraining = false
  #isOver = false

  constructor(run: NodesRun) {
    this.#run = run
    this.#client = new KafkaClient(run)
    this.#partitions = run.prng.between(1, 4)
  }

  get #nowMs(): number {
    return this.#run.scheduler.nowMs
  }

  async begin(): Promise<void> {
    const run = this.#run
    await run.createTopic(topic, this.#partitions, {})
    const settings = { topic, attempts: 1000, backoffMs: 0, lockMs: 1500, idWindowMs: 100, keepResultsMs: hourMs }
    const timing = { everyMs: 1000, skipWhileUnfinishedIn: groupId }
    const setUp = async () => {
      await this.#insist('setup', gateway => queuesOf(gateway).setup(groupId, settings))
      await this.#insist('schedule', ({ schedules }) => schedules.set(topic, 'tick', timing, { value: null }))
    }
    if ((await run.complete(setUp(), startLimitMs)) === null)
      return run.broken('no start', 'the queue cannot be set up')
    await run.until(
      () => run.engines.every(({ node }) => node.metadata.applied === run.metadata?.applied),
      startLimitMs,
    )
    for (let i = 0; i < 4; i++) run.spawn(prng => this.#counted(this.#addJobs(prng)))
    for (let i = 0; i < 3; i++) run.spawn(prng => this.#work(prng))
    for (let i = 0; i < 2; i++) run.spawn(prng => this.#watch(prng))
  }

  async finish(): Promise<void> {
    const run = this.#run
    this.#isDraining = true
    const drained = await run.complete(this.#drain(), finishLimitMs)
    this.#isOver = true
    if (run.isBroken) return
    if (drained === null) return run.broken('stuck queue', 'a call or a job with an id never ends')
    for (const [kind, text] of handleViolations([...this.#jobs.values()], this.#lookups)) run.broken(kind, text)
    for (const { use, hasRun } of this.#jobs.values()) run.count(`handles: ${use}, ${hasRun ? 'ran' : 'did not run'}`)
    for (const { found } of this.#lookups) run.count(`handles: found ${found?.state ?? 'nothing'}`)
  }

  async #drain(): Promise<void> {
    await this.#insist('unschedule', ({ schedules }) => schedules.remove(topic, 'tick'))
    while (this.#adding > 0) await this.#run.sleep(100)
    const uses = new Map(Array.from(this.#jobs.values(), ({ id, use }) => [id, use]))
    uses.delete('tick')
    const ending = Array.from(uses, async ([id, use]) => {
      do
        if (use === 'debounce')
          await this.#insist('promote', gateway => queuesOf(gateway).promote(groupId, { topic, id }))
      while (await this.#isUnfinished(id, 1000))
    })
    await Promise.all(ending)
    for (; ; await this.#run.sleep(500)) {
      const { ready, locked, delayed } = await this.#insist('info', gateway =>
        queuesOf(gateway).info(groupId, { topic }),
      )
      if (ready === 0 && locked === 0 && delayed === 0) return
    }
  }

  /** Ids move with the time, so that clients often want the same one at once. */
  async #addJobs(prng: Prng): Promise<void> {
    for (; !this.#isDraining; await this.#run.sleep(200 * prng.float())) {
      const use = prng.pick<IdUse>([
        'skip',
        'skip',
        'replace',
        'replace',
        'supersede',
        'debounce',
        'debounce',
        'cancel',
        'abort',
        'lose',
      ])
      const value = String(this.#jobs.size)
      const id = `${use} ${hasOwnId(use) ? value : Math.floor(this.#nowMs / 1000) - prng.pick([0, 0, 1, 4])}`
      const job = new TrackedJob(use, id, value, this.#nowMs)
      this.#jobs.set(value, job)
      await this.#add(job, prng)
      if (use === 'abort') {
        await this.#run.sleep(200 * prng.float())
        const request = { topic, id, running: true }
        const { outcome } = await this.#insist('cancel', gateway => queuesOf(gateway).cancel(groupId, request))
        job.cancelConfirmedMs = this.#nowMs
        this.#run.count(`handles: aborted a ${outcome} job`)
      }
      if (use !== 'cancel') continue
      await this.#insist('cancel', gateway => queuesOf(gateway).cancel(groupId, { topic, id }))
      job.endConfirmedMs = this.#nowMs
    }
  }

  /** Some requests arrive once more, seconds after they were confirmed. */
  async #add(job: TrackedJob, prng: Prng): Promise<void> {
    const { use, id, value } = job
    const isParked = use === 'debounce' || use === 'cancel'
    const record = {
      id,
      value: Buffer.from(value),
      key: isParked || use === 'supersede' || prng.chance(0.5) ? null : Buffer.from(`key-${prng.between(0, 8)}`),
      delayMs: isParked ? hourMs : prng.pick([0, 0, 300, 4000]),
      priority: prng.between(0, 3),
      attempts: use === 'lose' ? 1 : undefined,
      ifUnfinished: hasOwnId(use) ? undefined : use === 'skip' || use === 'supersede' ? use : 'replace',
    } as const
    const sinceMs = Math.floor(this.#run.scheduler.wallMs)
    const once = { client: 'handles', sequence: Number(value), sinceMs, partitions: this.#partitions, isRetry: true }
    const send = () =>
      this.#insist('add', async gateway => {
        const { refusal, places, stored } = await gateway.addRecords(topic, [record], once, groupId)
        return refusal ?? { error: 'NONE' as const, place: placeOf(places[0]!), isStored: stored?.[0] }
      })
    const { place, isStored } = await send()
    job.confirmedMs = this.#nowMs
    if (isStored === true) this.#noteStored(job, place)
    else job.keptOutBy = place
    if (prng.chance(0.3)) this.#run.spawn(() => this.#counted(this.#run.sleep(lateMsMax * prng.float()).then(send)))
  }

  #noteStored(job: TrackedJob, place: string): void {
    if ((job.place ?? place) !== place) this.#run.broken('added twice', `${job.id} is at ${job.place} and at ${place}`)
    job.place = place
    job.knownMs = Math.min(job.knownMs, this.#nowMs)
  }

  async #work(prng: Prng): Promise<void> {
    for (; !this.#isOver; await this.#run.sleep(50 * prng.float())) {
      const sentMs = this.#nowMs
      const taken = await this.#ask('take', gateway =>
        queuesOf(gateway).take({ groupId, topic, recordsMax: 3, waitMs: 500 }),
      )
      if (taken?.error === 'NONE') await Promise.all(taken.records.map(record => this.#handle(record, sentMs, prng)))
    }
  }

  async #handle(record: TakenRecord, takeSentMs: number, prng: Prng): Promise<void> {
    const value = record.value?.toString() ?? placeOf(record)
    const job = this.#jobs.get(value) ?? new TrackedJob('tick', 'tick', value, 0)
    this.#jobs.set(value, job)
    this.#noteStored(job, placeOf(record))
    job.lastTakeSentMs = Math.max(job.lastTakeSentMs, takeSentMs)
    if (job.use === 'lose') return
    const acknowledge = async (one: Omit<Acknowledgement, 'receipt'>) => {
      const all = [{ receipt: record.receipt, ...one }]
      const done = await this.#ask('acknowledge', gateway => queuesOf(gateway).acknowledge(groupId, topic, all))
      return done?.error === 'NONE' ? done.results[0] : done
    }
    if (prng.chance(0.3)) await acknowledge({ type: 'renew', progress: value })
    await this.#run.sleep(200 * prng.float())
    if (!this.#isDraining && prng.chance(0.3))
      return void (await acknowledge({ type: prng.pick(['release', 'postpone'] as const), delayMs: 1500 }))
    job.firstAcceptSentMs = Math.min(job.firstAcceptSentMs, this.#nowMs)
    const accepted = await acknowledge({ type: 'accept', result: value })
    if (accepted?.error === 'NONE') job.endConfirmedMs = Math.min(job.endConfirmedMs, this.#nowMs)
    job.mayLackResult ||= accepted?.error !== 'NONE' || accepted.notStored !== undefined
  }

  async #watch(prng: Prng): Promise<void> {
    for (; !this.#isDraining; await this.#run.sleep(100 * prng.float())) {
      const job = this.#jobs.get(String(this.#jobs.size - prng.between(1, 40)))
      if (job !== undefined) await this.#isUnfinished(job.id, prng.pick([0, 0, 0, 300]))
    }
  }

  async #isUnfinished(id: string, waitMs: number): Promise<boolean> {
    const sentMs = this.#nowMs
    const { job: found } = await this.#insist('job', gateway => queuesOf(gateway).job(groupId, { topic, id, waitMs }))
    this.#lookups.push({ id, sentMs, receivedMs: this.#nowMs, found })
    return found !== null && isUnfinished(found.state)
  }

  async #counted(work: Promise<unknown>): Promise<void> {
    this.#adding++
    await work.finally(() => this.#adding--)
  }

  async #insist<D extends Done>(what: string, request: (gateway: Gateway) => Promise<D>) {
    for (; ; await this.#run.sleep(100)) {
      const done: Done | null = await this.#ask(what, request)
      if (done?.error === 'NONE') return done as Extract<D, { readonly error: 'NONE' }>
      if (done !== null && kindOfRefusal(done.error) !== 'unavailable')
        this.#run.broken('refused', `${what}: ${done.error}: ${done.message}`)
      this.#run.count('handles: calls repeated')
    }
  }

  #ask<T>(what: string, request: (gateway: Gateway) => Promise<T>): Promise<T | null> {
    return orNull(this.#client.visit(this.#client.anyNode(), what, broker => request(broker.gateway('User:simulated'))))
  }
}
