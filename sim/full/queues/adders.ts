/**
 * Clients that name their requests and give some jobs ids, and repeat each request until all its jobs have a place.
 * They give up on attempts early, and some attempts arrive seconds late. In the end the log must have no job and no id
 * twice, and every place that any attempt reported must have that job, or another with its id.
 */
import type { Offset } from '../../../src/base/ids.ts'
import type { Prng } from '../../../src/base/prng.ts'
import type { AddedRecords, Basis, Once, RecordPlace } from '../../../src/services/gateway/add-records.ts'
import { kindOfRefusal } from '../../../src/services/gateway/refusal-kinds.ts'
import { aheadMsMax } from '../../../src/services/queues/dedup/leader.ts'
import type { Feature } from '../cluster.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import type { NodesRun } from '../run.ts'

export const addedTopic = 'added'

interface Job {
  /** The job's value. */
  readonly serial: number
  readonly key: Buffer | null
  readonly id: string | undefined
  readonly index: number
  readonly places: RecordPlace[]
}

const lateMsMax = 6_000
const finishLimitMs = 60_000

export class Adders implements Feature {
  readonly #run: NodesRun
  readonly #client: KafkaClient
  readonly #configs: Readonly<Record<string, string>>
  readonly #jobs: Job[] = []
  #busy = 0
  #isStopping = false

  constructor(run: NodesRun, configs: Readonly<Record<string, string>>) {
    this.#run = run
    this.#client = new KafkaClient(run)
    this.#configs = configs
  }

  async begin(): Promise<void> {
    const run = this.#run
    await run.createTopic(addedTopic, run.prng.between(1, 4), this.#configs)
    for (let i = 0; i < 4; i++) run.spawn(prng => this.#counted(this.#addJobs(`the-simulated-client-${i}`, prng)))
  }

  async finish(): Promise<void> {
    const run = this.#run
    this.#isStopping = true
    if (!(await run.until(() => this.#busy === 0, finishLimitMs))) return run.broken('no answer', 'an add never ends')
    const log = (await run.complete(this.#readLog(), finishLimitMs))?.value
    if (log === undefined) return run.broken('unreadable', 'the added jobs cannot be read')
    const identityOf = (job?: Job) => job && (job.id ?? `job ${job.serial}`)
    const seen = new Map<string | undefined, string>()
    for (const [place, job] of log) {
      const first = seen.get(identityOf(job))
      if (first !== undefined) run.broken('added twice', `${identityOf(job)} is at ${first} and at ${place}`)
      seen.set(identityOf(job), place)
    }
    for (const job of this.#jobs) {
      const wrong = job.places.map(nameOf).find(place => identityOf(log.get(place)) !== identityOf(job))
      if (wrong !== undefined) run.broken('wrong place', `${identityOf(job)} is not at ${wrong}`)
    }
    run.count('adds: jobs stored', log.size)
    run.count('adds: jobs kept out by their ids', this.#jobs.length - log.size)
  }

  async #addJobs(client: string, prng: Prng): Promise<void> {
    const run = this.#run
    let basis: Basis = { nowMs: 0, partitions: 0 }
    let skewMs = 0
    let jobs = this.#drawJobs(prng)
    for (let sequence = 0; jobs.length > 0; sequence++) {
      const once = {
        client,
        sequence,
        sinceMs: Math.floor(run.scheduler.wallMs + skewMs),
        partitions: basis.partitions,
      }
      for (let isRetry = false; jobs.some(({ places }) => places.length === 0); isRetry = true) {
        const some = isRetry && prng.chance(0.5) ? jobs.filter(({ places }) => places.length === 0) : jobs
        const added = await this.#attempt(
          isRetry && prng.chance(0.3) ? some.slice(-1) : some,
          { ...once, isRetry },
          prng,
        )
        if (added?.basis !== undefined) {
          basis = added.basis
          // A client's estimate of the broker's time may be ahead of every node's clock.
          skewMs = basis.nowMs - run.scheduler.wallMs + prng.pick([0, 0, 0, aheadMsMax / 2])
        }
        if (added?.refusal?.error === 'STALE_MEMBER_EPOCH' || once.partitions === 0) break
        if (added?.refusal !== null) await run.sleep(100 * prng.float())
        if (isRetry) run.count('adds: retries')
      }
      await run.sleep(150 * prng.float())
      if (jobs.every(({ places }) => places.length > 0)) jobs = this.#isStopping ? [] : this.#drawJobs(prng)
    }
  }

  /** Ids come from a small range that moves with the time, so that clients often want the same one at once. */
  #drawJobs(prng: Prng): Job[] {
    const hasIds = prng.chance(0.5)
    const newest = Math.floor(this.#run.scheduler.nowMs / 200)
    return Array.from({ length: prng.between(1, 5) }, (_, index) => {
      const key = prng.chance(0.7) ? Buffer.from(`key-${prng.between(0, 8)}`) : null
      const id = hasIds && prng.chance(0.7) ? `id ${newest - prng.pick([0, 0, 0, 1, 10, 30])}` : undefined
      const job = { serial: this.#jobs.length, key, id, index, places: [] }
      this.#jobs.push(job)
      return job
    })
  }

  /** Resolves to null if the client gives up on the attempt, which goes on all the same. */
  #attempt(jobs: readonly Job[], once: Once, prng: Prng): Promise<AddedRecords | null> {
    const run = this.#run
    const records = jobs.map(({ serial, key, id, index }) => ({ key, id, index, value: Buffer.from(`${serial}`) }))
    const send = async (delayMs: number) => {
      await run.sleep(delayMs)
      const added = await orNull(
        this.#client.visit(this.#client.anyNode(), 'add', broker =>
          broker.gateway('User:simulated').addRecords(addedTopic, records, once),
        ),
      )
      for (const [at, place] of added?.places.entries() ?? []) if (place !== null) jobs[at]?.places.push(place)
      const refusal = added?.refusal ?? null
      if (refusal !== null && refusal.error !== 'STALE_MEMBER_EPOCH' && kindOfRefusal(refusal.error) !== 'unavailable')
        run.broken('add refused', `${refusal.error}: ${refusal.message}`)
      return added
    }
    const sending = this.#counted(send(prng.chance(0.1) ? lateMsMax * prng.float() : 0))
    return Promise.race([sending, run.sleep(prng.pick([2, 50, 500, 500])).then(() => null)])
  }

  #counted<T>(work: Promise<T>): Promise<T> {
    this.#busy++
    return work.finally(() => this.#busy--)
  }

  async #readLog(): Promise<Map<string, Job | undefined>> {
    const log = new Map<string, Job | undefined>()
    const partitions = Math.max(...this.#run.engines.map(one => one.topicByName(addedTopic)?.partitions.length ?? 0))
    for (let partition = 0; partition < partitions; partition++) {
      for (let from = 0 as Offset, end = Number.POSITIVE_INFINITY; from < end; ) {
        const read = await orNull(
          this.#client.visit(this.#client.anyNode(), 'read', broker =>
            broker.ownGateway('User:simulated').read({ topic: addedTopic, partition, from }),
          ),
        )
        if (read?.error !== 'NONE') await this.#run.sleep(100)
        else {
          for (const { offset, value } of read.records)
            log.set(nameOf({ partition, offset }), this.#jobs[Number(`${value}`)])
          from = read.next
          end = read.highWatermark
        }
      }
    }
    return log
  }
}

const nameOf = ({ partition, offset }: RecordPlace) => `${partition}/${offset}`
