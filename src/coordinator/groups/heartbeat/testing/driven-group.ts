/** One group of any kind with its clock and its log, for tests. Writes are under way until the test ends them. */
import assert from 'node:assert/strict'
import type { GroupNews, MemberRemovalReason } from '../../../../engine/api/events.ts'
import type { KafkaErrorName } from '../../../../wire/kafka-errors.ts'
import type { KindRecord } from '../../model/group-record.ts'
import type { Membership, Pending, Refused, Step } from '../../model/membership.ts'

export class DrivenGroup<M extends Membership, R> {
  readonly log: KindRecord[] = []
  readonly news: GroupNews[] = []
  group: M
  onGone: (memberId: string, why: MemberRemovalReason) => void = () => {}
  readonly #create: (driven: DrivenGroup<M, R>) => M
  readonly #waiting = new Map<number, (response: R | Refused) => void>()
  #writes: { readonly records: readonly KindRecord[]; readonly done: Parameters<Step['write']>[1] }[] = []
  #nowMs = 0
  #requests = 0

  constructor(create: (driven: DrivenGroup<M, R>) => M) {
    this.#create = create
    this.group = create(this)
  }

  /** The number of requests without a response. */
  get waiting(): number {
    return this.#waiting.size
  }

  ask(run: (group: M, step: Step, request: Pending<R>) => void, onResponse: (response: R | Refused) => void): void {
    const request = ++this.#requests
    this.#waiting.set(request, onResponse)
    this.#step(step => run(this.group, step, request))
  }

  /** The oldest write ends. Of one that fails, so many records reach the log all the same. */
  written(error: KafkaErrorName = 'NONE', kept = 0): void {
    const write = this.#writes.shift()
    if (write === undefined) return
    for (const record of error === 'NONE' ? write.records : write.records.slice(0, kept)) this.log.push(record)
    if (error === 'NONE') for (const record of write.records) this.group.apply(record)
    this.#step(step => write.done(step, error))
  }

  writeAll(): void {
    while (this.#writes.length > 0) this.written()
  }

  /** What the group holds to be durable is appended again; as after a crash, the log start does not move. */
  rewrite(): void {
    this.log.push(...this.group.records())
  }

  pass(ms: number): void {
    const endMs = this.#nowMs + ms
    for (let next = this.group.nextDeadlineMs(); next !== null && next <= endMs; next = this.group.nextDeadlineMs()) {
      this.#nowMs = Math.max(next, this.#nowMs)
      this.#step(step => this.group.time(step))
    }
    this.#nowMs = endMs
  }

  /** The coordinator crashes with so many records of the write under way in the log, and another loads it. */
  reload(kept = 0): void {
    this.log.push(...(this.#writes[0]?.records.slice(0, kept) ?? []))
    this.#writes = []
    this.#waiting.clear()
    this.group = this.#applied(this.log.length)
    this.#step(step => this.group.loaded(step))
  }

  /** A group that has loaded the first records of the log, for reading only. */
  replayed(count: number): M {
    const group = this.#applied(count)
    group.loaded({ at: this.#at, respond() {}, write() {}, tell() {} })
    return group
  }

  get #at() {
    return { monotonicMs: this.#nowMs, nowMs: 1_000_000 + this.#nowMs }
  }

  #applied(count: number): M {
    const group = this.#create(this)
    for (const record of this.log.slice(0, count)) group.apply(record)
    return group
  }

  #step(run: (step: Step) => void): void {
    const responses: [number, unknown][] = []
    run({
      at: this.#at,
      respond: (request, response) => responses.push([request, response]),
      write: (records, done) => this.#writes.push({ records, done }),
      tell: news => {
        this.news.push(news)
        if (news.of === 'gone') this.onGone(news.member.memberId, news.why)
      },
    })
    for (const [request, response] of responses) {
      const onResponse = this.#waiting.get(request)
      assert.ok(onResponse, 'a request has one response')
      this.#waiting.delete(request)
      onResponse(response as R | Refused)
    }
  }
}
