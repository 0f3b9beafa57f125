/** The real client and broker beside a plain list of jobs, with few ids and with calls that are not awaited. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import { startBroker } from '../../src/index.ts'
import { type AddOptions, connect, type Job, type Queue } from '../../src/queue.ts'
import { eventually } from '../support/waiting.ts'

const hourMs = 3_600_000
const attempts = 2
const ids = ['a', 'b', 'c']
const firstSeed = Number(process.env['TEST_SEED'] ?? 1)
const seeds = Number(process.env['QUEUE_WALKS'] ?? 4)
const endings = ['accept', 'release', 'reject', 'postpone'] as const

interface Entry {
  readonly id: string
  /** Rises with each add. */
  readonly value: number
  state: 'ready' | 'delayed' | 'locked' | 'ended'
  end: 'completed' | 'dead' | 'finished'
  attempt: number
  mark?: 'superseded' | 'cancelled'
}

class Model {
  readonly all: Entry[] = []
  /** The unfinished jobs, in the order in which they hold their key, which is their id. */
  line: Entry[] = []
  dead: Entry[] = []
  readonly history: { job: Entry; state: string; attempt: number }[] = []
  readonly #window = new Set<string>()
  readonly #isOrdered: boolean

  constructor(isOrdered: boolean) {
    this.#isOrdered = isOrdered
  }

  add(id: string, value: number, { ifUnfinished: rule, delayMs }: AddOptions): void {
    if (rule === undefined ? this.#window.has(id) : rule === 'skip' && this.#unfinished(id).length > 0) return
    if (rule === undefined) this.#window.add(id)
    else this.cancel(id, true)
    if (rule === 'supersede') for (const job of this.#unfinished(id)) job.mark ??= 'superseded'
    const job: Entry = { id, value, state: delayMs ? 'delayed' : 'ready', end: 'finished', attempt: 0 }
    this.all.push(job)
    this.line.push(job)
  }

  named(id: string): Entry | undefined {
    const jobs = this.all.filter(job => job.id === id && job.mark !== 'superseded')
    return jobs.findLast(job => job.state !== 'ended') ?? jobs.at(-1)
  }

  stateOf(job: Entry): string {
    if (job.state === 'ended') return job.end
    return this.#isOrdered && job.state === 'ready' && this.#unfinished(job.id)[0] !== job ? 'blocked' : job.state
  }

  valuesIn(state: string): number[] {
    return this.all.filter(job => this.stateOf(job) === state).map(job => job.value)
  }

  cancel(id: string, all: boolean, running = false): string {
    const named = this.named(id)
    for (const job of this.#unfinished(id))
      if (running && job.state === 'locked' && (all || job === named)) job.mark = 'cancelled'
    return this.#change(id, all, 'cancelled', job => this.#finish(job))
  }

  promote(id: string): string {
    return this.#change(id, false, 'promoted', job => Object.assign(job, { state: 'ready' }))
  }

  discardDead(id: string): number {
    const { length } = this.dead
    this.dead = this.dead.filter(job => job.id !== id)
    return length - this.dead.length
  }

  retryDead(id: string): number {
    const at = this.dead.findLastIndex(job => job.id === id)
    const jobs = at >= 0 && this.named(id)?.state === 'ended' ? this.dead.splice(at, 1) : []
    for (const job of jobs) this.line.push(Object.assign(job, { state: 'ready', attempt: 0 }))
    return jobs.length
  }

  end(job: Entry, how: (typeof endings)[number]): void {
    if (how === 'postpone') job.attempt--
    if (how !== 'accept' && job.mark !== undefined) this.#finish(job)
    else if (how === 'postpone') job.state = 'delayed'
    else if (how === 'release' && job.attempt < attempts) job.state = 'ready'
    else {
      job.end = how === 'accept' ? 'completed' : 'dead'
      if (how !== 'accept') this.dead.push(job)
      this.history.unshift({ job, state: job.end, attempt: job.attempt })
      this.#finish(job)
    }
  }

  #change(id: string, all: boolean, outcome: string, apply: (job: Entry) => void): string {
    const named = this.named(id)
    const jobs = this.#unfinished(id).filter(job => all || job === named)
    for (const job of jobs) if (job.state !== 'locked') apply(job)
    if (jobs.length === 0) return named ? 'finished' : 'unknown'
    return jobs.some(job => job.state === 'locked') ? 'locked' : outcome
  }

  #unfinished(id: string): Entry[] {
    return this.line.filter(job => job.id === id)
  }

  #finish(job: Entry): void {
    job.state = 'ended'
    this.line = this.line.filter(other => other !== job)
  }
}

/** Starts a call, applies it to the model at once, and compares the two when the call has ended. */
async function call(queue: Queue<number>, model: Model, prng: Prng, value: number): Promise<void> {
  const id = prng.pick(ids)
  const all = prng.chance(0.5)
  if (prng.chance(0.5)) {
    const rule = prng.pick([null, 'skip', 'replace', 'replace', 'supersede'] as const)
    const options = { ...(rule && { ifUnfinished: rule }), delayMs: prng.pick([0, 0, hourMs]) }
    model.add(id, value, options)
    await queue.add({ id, key: id, value }, options)
  } else if (prng.chance(0.03)) {
    for (const one of ids) model.cancel(one, true)
    await queue.cancelAll()
  } else {
    const start = prng.pick<() => unknown[]>([
      () => [queue.cancel(id, { all }), model.cancel(id, all)],
      () => [queue.cancel(id, { all, running: true }), model.cancel(id, all, true)],
      () => [queue.promote(id), model.promote(id)],
      () => [queue.retryDead(id), { retried: model.retryDead(id), skipped: 0 }],
      () => [queue.discardDead(id), model.discardDead(id)],
    ])
    const [actual, expected] = start()
    assert.deepEqual({ value, outcome: await actual }, { value, outcome: expected })
  }
}

const valuesOf = (jobs: readonly { value: number | undefined }[]) => jobs.map(job => job.value!).sort((a, b) => a - b)

async function compare(queue: Queue<number>, model: Model): Promise<void> {
  const finding = ids.map(async id => {
    const found = await queue.get(id)
    const job = model.named(id)
    const state = job && model.stateOf(job)
    const shown = [
      id,
      state,
      state === 'finished' ? undefined : job?.value,
      state === 'completed' ? job?.value : undefined,
    ]
    assert.deepEqual([id, found?.state, found?.value, found?.result], shown)
  })
  const listing = (['ready', 'blocked', 'delayed', 'locked', 'dead'] as const).map(async state => {
    const [{ jobs }, info] = await Promise.all([queue.jobs({ state }), queue.info()])
    const values = state === 'dead' ? valuesOf(model.dead) : model.valuesIn(state)
    assert.deepEqual([state, valuesOf(jobs), info[state]], [state, values, values.length])
    assert.equal(info.completed, model.valuesIn('completed').length)
  })
  await Promise.all([...finding, ...listing])
}

async function work(queue: Queue<number>, model: Model, prng: Prng, running: Map<Entry, Job<number>>): Promise<void> {
  const taken: Job<number>[] = []
  const ready = model.valuesIn('ready')
  while (taken.length < ready.length) taken.push((await queue.take({ waitMs: 30_000 }))[0] ?? assert.fail('no job'))
  assert.deepEqual(valuesOf([...taken, ...(await queue.take())]), ready)
  for (const job of taken.sort((a, b) => a.value - b.value)) {
    const entry = model.all.find(({ value }) => value === job.value) as Entry
    assert.equal(job.attempt, ++entry.attempt)
    running.set(Object.assign(entry, { state: 'locked' }), job)
  }
  for (const [entry, job] of [...running].filter(() => prng.chance(0.5))) {
    const how = prng.pick(endings)
    running.delete(entry)
    model.end(entry, how)
    await (how === 'accept'
      ? job.accept({ result: job.value })
      : how === 'postpone'
        ? job.postpone(hourMs)
        : job[how]())
    await eventually(30_000, 'the dead letter', async () => (await queue.info()).deadLettersWaiting === 0)
    // This responds when the end is durable, which frees the key.
    await queue.get(entry.id)
  }
}

for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
  const order = seed % 2 === 0 ? 'key' : 'none'
  const isRemote = seed % 4 < 2
  it(`a queue agrees with its model: seed ${seed}, order ${order}${isRemote ? ', over HTTP' : ''}`, async () => {
    await using broker = await startBroker({ http: true })
    await using connection = connect(broker.http)
    const kept = { keepResultsMs: hourMs, keepHistory: true, deadLetters: 'dlq.jobs' }
    const queue = await (isRemote ? connection : broker).queue<number>('jobs', {
      backoffMs: 0,
      order,
      attempts,
      partitions: 2,
      lockMs: 600_000,
      ...kept,
    })
    const prng = new Prng(seed)
    const model = new Model(order === 'key')
    const running = new Map<Entry, Job<number>>()
    for (let calls = 0; calls < 500; ) {
      const burst = Array.from({ length: prng.between(1, 8) }, () => call(queue, model, prng, calls++))
      await Promise.all([...burst, compare(queue, model)])
      if (prng.chance(0.7)) await work(queue, model, prng, running)
    }
    const history = []
    for (let after: string | null | undefined; after !== null; ) {
      const page = await queue.history({ max: 7, after: after ?? null })
      history.push(...page.jobs.map(job => [job.id, job.value, job.state, job.attempt]))
      after = page.next
    }
    const ends = model.history.filter(({ job }) => job.state === 'ended')
    assert.deepEqual(
      history,
      ends.map(({ job, state, attempt }) => [job.id, job.value, state, attempt]),
    )
    assert.ok(ends.length > 7 && ['superseded', 'cancelled'].every(mark => model.all.some(job => job.mark === mark)))
  })
}
