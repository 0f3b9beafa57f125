/**
 * Programs that set the same schedules again and again, a producer beside them, and the checks of the jobs in the log.
 * Every schedule ticks each second, so that most faults meet a tick.
 */
import type { Offset } from '../../../src/base/ids.ts'
import type { Prng } from '../../../src/base/prng.ts'
import type { Gateway } from '../../../src/services/gateway/gateway.ts'
import { scheduleHeader, type Timing, tickHeader } from '../../../src/services/queues/schedules/api.ts'
import type { KafkaRecord } from '../../../src/wire/records.ts'
import type { Feature } from '../cluster.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import type { NodesRun } from '../run.ts'

export const ticksTopic = 'ticks'

const periodMs = 1000
const timings: readonly Timing[] = [{ everyMs: periodMs }, { cron: '* * * * * *', timeZone: 'Europe/Berlin' }]
/** Programs set these at every start. */
const repeated = ['a', 'b', 'c', 'd']
/** Each of these is set once, so that no later request can hide its loss. */
const kept = 'kept'
const removed = 'removed'
const recoveryMs = 45_000
/** How long after its tick a job may be appended while there is no fault. */
const punctualMs = periodMs

interface Job {
  readonly tickMs: number
  readonly timestampMs: number
  readonly place: string
}

export class Ticks implements Feature {
  /** Set by a scenario that loses records on purpose. Only the ticks after this time are checked. */
  lostUntilMs = 0
  readonly #run: NodesRun
  readonly #configs: Readonly<Record<string, string>>
  readonly #client: KafkaClient
  readonly #partitions: number
  #removedAtMs = Number.POSITIVE_INFINITY
  #steppedMs = 0
  #isOver = false

  constructor(run: NodesRun, configs: Readonly<Record<string, string>>) {
    this.#run = run
    this.#configs = configs
    this.#client = new KafkaClient(run)
    this.#partitions = run.prng.between(1, 4)
  }

  async begin(): Promise<void> {
    const run = this.#run
    await run.createTopic(ticksTopic, this.#partitions, this.#configs)
    for (const name of [kept, removed, ...repeated]) await this.#must(`set ${name}`, this.#set(name, run.prng))
    for (let program = 0; program < 2; program++) run.spawn(prng => this.#restartProgram(prng))
    run.spawn(prng => this.#produce(prng))
  }

  /** Removes one schedule, in the background. */
  removeOne(): void {
    this.#run.spawn(async () => {
      await this.#untilDone(gateway => gateway.schedules.remove(ticksTopic, removed))
      this.#removedAtMs = this.#run.scheduler.wallMs + this.#steppedMs
    })
  }

  /** Steps all clocks back between two ticks. A step during a tick would give its job a timestamp that no check can judge. */
  async stepClockBack(): Promise<void> {
    const { scheduler, prng } = this.#run
    await this.#must('a moment between two ticks', async gateway => {
      const listed = await gateway.schedules.list(ticksTopic)
      const isIdle = listed.error === 'NONE' && listed.schedules.every(one => one.nextMs! > scheduler.wallMs + 100)
      return isIdle ? listed : null
    })
    const byMs = prng.between(500, 3000)
    scheduler.jumpWall(-byMs)
    this.#steppedMs += byMs
    this.#run.count('clocks stepped back')
  }

  async finish(): Promise<void> {
    const run = this.#run
    const wanted = [...repeated, kept].join()
    const healedMs = run.scheduler.wallMs
    const hasResumed = async (gateway: Gateway) => {
      const listed = await gateway.schedules.list(ticksTopic)
      const ticking = listed.error === 'NONE' ? listed.schedules : []
      const isDone = ticking.every(({ last, problem }) => problem === null && (last?.tickMs ?? 0) > healedMs)
      return isDone && ticking.map(({ name }) => name).join() === wanted ? listed : null
    }
    await this.#must('all schedules tick again, and the removed one is gone', hasResumed)
    this.#isOver = true
    await run.pass(2 * periodMs)
    const records: (KafkaRecord & { readonly partition: number })[] = []
    for (let partition = 0; partition < this.#partitions; partition++) {
      for (let from = 0 as Offset, end = 1; from < end && !run.isBroken; ) {
        const read = await this.#must('read the jobs', gateway => gateway.read({ topic: ticksTopic, partition, from }))
        if (read?.error !== 'NONE') return
        records.push(...read.records.map(record => ({ ...record, partition })))
        from = read.next
        end = read.highWatermark
      }
    }
    for (const [name, ofOne] of Map.groupBy(records, record => headerOf(record, scheduleHeader))) {
      const jobs = ofOne.map(record => ({
        tickMs: Number(headerOf(record, tickHeader)),
        timestampMs: record.timestampMs,
        place: `${record.partition}/${record.offset}`,
      }))
      if (name !== undefined)
        this.#check(
          name,
          jobs.filter(({ tickMs }) => tickMs > this.lostUntilMs),
        )
    }
  }

  /** The first job after another is that of the first tick after the other was appended: none is doubled or left out. */
  #check(name: string, jobs: readonly Job[]): void {
    const run = this.#run
    let before: Job | null = null
    for (const job of jobs.toSorted((a, b) => a.tickMs - b.tickMs)) {
      const what = `the job of ${name} at ${job.place}, for ${job.tickMs} and appended at ${job.timestampMs}`
      const after = `${what}, follows that at ${before?.place}, for ${before?.tickMs} and appended at ${before?.timestampMs}`
      const dueMs: number = before === null ? job.tickMs : (Math.floor(before.timestampMs / periodMs) + 1) * periodMs
      if (job.tickMs === before?.tickMs) run.broken('tick doubled', after)
      else if (job.tickMs < dueMs) run.broken('missed ticks repeated', after)
      else if (job.tickMs > dueMs) run.broken('tick skipped', after)
      else if (job.timestampMs < job.tickMs) run.broken('tick too early', what)
      else if (name === removed && job.tickMs > this.#removedAtMs) run.broken('removed schedule ticks', what)
      run.count(job.timestampMs - job.tickMs < punctualMs ? 'schedules: punctual jobs' : 'schedules: late jobs')
      before = job
    }
  }

  /** The timings are equivalent, so a change of the timing or the job must leave the ticks as they are. */
  #set(name: string, prng: Prng) {
    const isUsual = prng.chance(0.7)
    const timing = isUsual ? (timings[name.charCodeAt(0) % 2] as Timing) : prng.pick(timings)
    const key = name < 'c' ? Buffer.from(isUsual ? name : `${prng.between(0, 5)}`) : null
    return (gateway: Gateway) => gateway.schedules.set(ticksTopic, name, timing, { key, value: Buffer.from(name) })
  }

  async #restartProgram(prng: Prng): Promise<void> {
    for (; !this.#isOver; await this.#run.sleep(600 * prng.float()))
      await this.#ask(this.#set(prng.pick(repeated), prng))
  }

  async #produce(prng: Prng): Promise<void> {
    for (; !this.#isOver; await this.#run.sleep(400 * prng.float()))
      await this.#ask(gateway => gateway.produce(ticksTopic, null, [{ value: Buffer.from('other') }]))
  }

  async #must<T extends { readonly error: string }>(what: string, request: (gateway: Gateway) => Promise<T | null>) {
    const done = await this.#run.complete(this.#untilDone(request), recoveryMs)
    if (done === null && !this.#run.isBroken) this.#run.broken('schedules stand still', `not in time: ${what}`)
    return done?.value ?? null
  }

  async #untilDone<T extends { readonly error: string }>(request: (gateway: Gateway) => Promise<T | null>): Promise<T> {
    for (; ; await this.#run.sleep(200)) {
      const response = await this.#ask(request)
      if (response?.error === 'NONE') return response
    }
  }

  #ask<T>(request: (gateway: Gateway) => Promise<T>): Promise<T | null> {
    const client = this.#client
    return orNull(client.visit(client.anyNode(), 'schedules', broker => request(broker.gateway('User:simulated'))))
  }
}

const headerOf = ({ headers }: KafkaRecord, name: string) => headers.find(({ key }) => key === name)?.value?.toString()
