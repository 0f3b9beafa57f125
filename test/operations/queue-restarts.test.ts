/**
 * A queue on three real nodes, with workers in processes of their own, through a rolling restart and kills. The queue
 * is drained after each fault, so every job that runs twice belongs to one fault, which must justify it.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Added, connect, type Job, type Queue } from '../../src/queue.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { smallInternalTopics } from '../support/js-producers.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Link } from '../support/link.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
const faultCount = 8
const idsPerFault = 20_000 / faultCount
/** Enough keys for every partition and every worker to have a long job. */
const longJobsPerFault = 24

interface Run {
  readonly name: string
  readonly partition: number
  readonly offset: number
  readonly worker: WorkerProcess
}

/** Injects a fault, and returns which runs it may have cut short. */
type Fault = (longRuns: readonly Run[]) => Promise<((run: Run) => boolean) | null>

class WorkerProcess {
  readonly #child
  readonly #closed: Promise<unknown[]>
  #errors = ''

  constructor(urls: readonly string[], runs: Run[], transport: 'frames' | 'http') {
    this.#child = spawn(process.execPath, [join(import.meta.dirname, 'queue-worker.ts'), transport, ...urls])
    this.#closed = once(this.#child, 'close')
    this.#child.stderr.on('data', text => (this.#errors += text))
    createInterface(this.#child.stdout).on('line', line => {
      const [name = '', partition, offset] = line.split(' ')
      runs.push({ name, partition: Number(partition), offset: Number(offset), worker: this })
    })
  }

  finishLongJobs(): void {
    if (!this.#child.killed) this.#child.stdin.write('\n')
  }

  async stop(): Promise<void> {
    if (this.#child.killed) return
    this.#child.stdin.end()
    assert.deepEqual(await this.#closed, [0, null], this.#errors)
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#closed
  }
}

class Load implements AsyncDisposable {
  readonly runs: Run[] = []
  readonly workers: WorkerProcess[] = []
  /** The place that `add` has returned for each job. */
  readonly places = new Map<string, string>()
  readonly #urls: readonly string[]
  /** Each begins at another node, so that every fault hits the connection of one. */
  readonly #producers: readonly Queue<string>[]
  readonly #ids: string[] = []
  #plainCount = 0

  constructor(urls: readonly string[], producers: readonly Queue<string>[]) {
    this.#urls = urls
    this.#producers = producers
    for (const _ of urls) this.startWorker()
  }

  startWorker(): void {
    this.workers.push(
      new WorkerProcess(
        rotated(this.#urls, this.workers.length),
        this.runs,
        this.workers.length === 1 ? 'http' : 'frames',
      ),
    )
  }

  /** Adds jobs during the fault, and returns the runs that another run of the same job has followed. */
  async through(fault: Fault) {
    const from = this.runs.length
    const longNames = Array.from({ length: longJobsPerFault }, (_, i) => `long-${from}-${i}`)
    await Promise.all(longNames.map((name, i) => this.#add(i, name, { key: `${i}` })))
    const longRuns = () => this.runs.slice(from).filter(({ name }) => longNames.includes(name))
    await eventually(waitMsMax, 'the start of the long jobs', () => longRuns().length >= longJobsPerFault)
    const state = { left: idsPerFault, isOver: false }
    const adding = Promise.all(this.#producers.map((_, producer) => this.#keepAdding(producer, state)))
    const injecting = eventually(waitMsMax, 'the first adds', () => state.left < idsPerFault - 100)
      .then(() => fault(longRuns()))
      .finally(() => (state.isOver = true))
    const [mayRepeat] = await Promise.all([injecting, adding])
    await this.#addAgain()
    await this.drain()
    const byName = Map.groupBy(this.runs, ({ name }) => name)
    const names = new Set(this.runs.slice(from).map(({ name }) => name))
    const repeated = [...names].flatMap(name => byName.get(name)?.slice(0, -1) ?? [])
    // A job that was finished before the fault must not come back, whatever was killed.
    const isJustified = (run: Run) => mayRepeat?.(run) === true && this.runs.includes(run, from)
    return { repeated, unjustified: repeated.filter(run => !isJustified(run)), isKill: mayRepeat !== null }
  }

  drain(): Promise<unknown> {
    const probe = () => {
      for (const worker of this.workers) worker.finishLongJobs()
      return isDrained(this.#producers[0] as Queue<string>)
    }
    return eventually(waitMsMax, 'an empty queue', probe, 200)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.workers.map(worker => worker.kill()))
  }

  /** Adds without a pause while the fault begins, and slowly until it is over. Jobs without an id rely on the client's retries alone. */
  async #keepAdding(producer: number, state: { left: number; readonly isOver: boolean }): Promise<void> {
    while (state.left > 0 || !state.isOver) {
      const count = Math.min(state.isOver ? 200 : 4, state.left)
      const ids = Array.from({ length: count }, (_, i) => `id-${this.#ids.length + i}`)
      state.left -= count
      this.#ids.push(...ids)
      const adds = ids.map(id => this.#add(producer, id, { id, key: id }))
      await Promise.all([...adds, this.#add(producer, `plain-${this.#plainCount++}`, {})])
      await sleep(state.left > idsPerFault / 2 ? 0 : 50)
    }
  }

  /** Repeats ids from before and after every fault so far, with another key. */
  async #addAgain(): Promise<void> {
    const ids = this.#ids.filter((_, at) => at % 50 === 0)
    const added = await this.#producers[0]?.add(ids.map(id => ({ id, key: `again-${id}`, value: id })))
    assert.deepEqual(
      added?.map(placeOf),
      ids.map(id => this.places.get(id)),
    )
  }

  async #add(producer: number, value: string, more: { id?: string; key?: string }): Promise<void> {
    const queue = this.#producers[producer % this.#producers.length] as Queue<string>
    this.places.set(value, placeOf(await queue.add({ value, ...more })))
  }
}

const urlOf = (port: number) => `http://127.0.0.1:${port}`
const placeOf = ({ partition, offset }: Added) => `${partition}/${offset}`
const rotated = <T>(items: readonly T[], by: number) => items.map((_, at) => items[(at + by) % items.length] as T)

async function isDrained(queue: Queue<string>): Promise<boolean> {
  const { ready, locked, delayed } = await queue.info()
  return ready + locked + delayed === 0
}

/** Returns every job in the log, as a new group gets them. */
async function jobsIn(queue: Queue<string>): Promise<Job<string>[]> {
  const jobs = new Map<string, Job<string>>()
  await using _worker = queue.work(job => void jobs.set(placeOf(job), job), { concurrency: 1000 })
  await eventually(waitMsMax, 'reading all jobs', async () => jobs.size > 0 && (await isDrained(queue)), 200)
  return [...jobs.values()]
}

/** With assigned replicas, two partitions return to each node, and the balancer moves none. */
async function createTopic(cluster: Machines): Promise<void> {
  const nodeIds = cluster.nodes.map(({ nodeId }) => nodeId)
  const assignments = [0, 1, 2, 3, 4, 5].map(at => ({ partitionIndex: at, brokerIds: rotated(nodeIds, at) }))
  const topics = [{ name: 'jobs', numPartitions: -1, replicationFactor: -1, assignments, configs: [] }]
  await using client = await KafkaClient.connect(cluster.node(1).port)
  const created = await client.call(apis.createTopics, 7, { topics, timeoutMs: waitMsMax })
  assert.equal(created.topics[0]?.errorCode, 0)
}

/** Returns the partitions that the node leads, as soon as it has its share of them, and so gets no more. */
function ledBy(cluster: Machines, { nodeId }: Machine): Promise<number[]> {
  const probe = async () => {
    const partitions = (await cluster.partitions(nodeId)).filter(({ topic }) => topic === 'jobs')
    const led = partitions.filter(({ leader }) => leader === nodeId).map(({ partition }) => partition)
    return led.length === partitions.length / cluster.nodes.length && led
  }
  return eventually(waitMsMax, `the return of the partitions of node ${nodeId}`, probe, 200)
}

function faultsOf(cluster: Machines, links: readonly Link[], load: Load): [string, Fault][] {
  const settle = async () => {
    await cluster.whole(waitMsMax)
    for (const node of cluster.nodes) await ledBy(cluster, node)
  }
  const restart =
    (node: Machine): Fault =>
    async longRuns => {
      const led = await ledBy(cluster, node)
      assert.ok(longRuns.some(({ partition }) => led.includes(partition)))
      assert.equal((await node.process.stop()).code, 0)
      const moved = await Promise.all(led.map(partition => cluster.leaderOf('jobs', partition)))
      assert.ok(!moved.includes(node), 'a partition has not moved')
      await node.start()
      await settle()
      return null
    }
  const kill =
    (nodes: readonly Machine[]): Fault =>
    async () => {
      // On slow links, some adds are stored and lose their responses. Their retries then meet a new leader.
      for (const link of links) link.oneWayMs = 200
      const slowUntil = load.places.size + 30
      await eventually(waitMsMax, 'adds over slow links', () => load.places.size > slowUntil)
      const led = (await Promise.all(nodes.map(node => ledBy(cluster, node)))).flat()
      for (const link of links) link.cut('broken')
      // The requests that are on their way still arrive.
      await sleep(400)
      await Promise.all(nodes.map(node => node.kill()))
      for (const link of links) {
        link.oneWayMs = 0
        link.heal()
      }
      await Promise.all(nodes.map(node => node.start()))
      await settle()
      return ({ partition }) => led.includes(partition)
    }
  const killWorker: Fault = async ([run]) => {
    await run?.worker.kill()
    load.startWorker()
    return ({ worker }) => worker === run?.worker
  }
  return [
    ...cluster.nodes.map((node): [string, Fault] => [`node ${node.nodeId} restarts`, restart(node)]),
    ...cluster.nodes.map((node): [string, Fault] => [`node ${node.nodeId} is killed`, kill([node])]),
    ['a worker is killed', killWorker],
    ['all nodes are killed', kill(cluster.nodes)],
  ]
}

it('through restarts and kills, 20,000 jobs are each added once, and run twice only after a kill', async t => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set: smallInternalTopics })
  await cluster.whole()
  await createTopic(cluster)
  const urls = cluster.nodes.map(({ httpPort }) => urlOf(httpPort))
  await using stack = new AsyncDisposableStack()
  const links = await Promise.all(cluster.nodes.map(async ({ httpPort }) => stack.use(await Link.to(httpPort))))
  const linkUrls = links.map(({ port }) => urlOf(port))
  const open = (at: number, more: object) =>
    stack
      .use(connect(rotated(linkUrls, at), { upgrade: at !== 1 }))
      .queue<string>('jobs', { timeoutMs: waitMsMax, ...more })
  const producers = await Promise.all(urls.map((_, at) => open(at, { lockMs: 20_000, backoffMs: 0 })))
  const queue = producers[0] as Queue<string>
  await using load = new Load(urls, producers)

  for (const [what, fault] of faultsOf(cluster, links, load)) {
    const sinceMs = Date.now()
    const { repeated, unjustified, isKill } = await load.through(fault)
    t.diagnostic(`${what}: ${repeated.length} runs were repeated, ${Date.now() - sinceMs} ms`)
    const placesOf = (name: string) => load.runs.filter(run => run.name === name).map(placeOf)
    const names = unjustified.map(({ name }) => `${name} at ${placesOf(name).join(' and ')}`)
    assert.deepEqual(names, [], `${what}, and these ran twice: ${names.slice(0, 30)}`)
    assert.equal(repeated.length > 0, isKill, `${what}, and that must cut jobs short exactly if it is a kill`)
    const overMs = Date.now()
    const hasTicked = async () => ((await queue.schedules())[0]?.last?.tickMs ?? 0) > overMs
    await eventually(waitMsMax, `a tick after ${what}`, hasTicked, 200)
  }

  assert.equal(await queue.unschedule('each-second'), true)
  const stored = await jobsIn(await open(0, { group: 'audit' }))
  await load.drain()
  await Promise.all(load.workers.map(worker => worker.stop()))
  const ran = new Set(load.runs.map(({ name }) => name))
  const added = stored.filter(({ value }) => value !== 'tick')
  assert.equal(added.filter(({ id }) => id !== null).length, 20_000)
  const isSound = (job: Job<string>) => load.places.get(job.value) === placeOf(job) && ran.has(job.value)
  assert.deepEqual(
    added.filter(job => !isSound(job)).map(({ value }) => value),
    [],
    'were added twice, or never ran',
  )
  assert.equal(added.length, load.places.size)

  const ticks = stored
    .filter(({ value }) => value === 'tick')
    .map(({ headers, timestampMs }) => ({ tickMs: Number(headers['tidelog-tick']), timestampMs }))
    .sort((a, b) => a.tickMs - b.tickMs)
  for (const [at, { tickMs }] of ticks.entries()) {
    const before = ticks[at - 1] ?? { tickMs: 0, timestampMs: tickMs }
    assert.ok(tickMs > before.tickMs, `the tick ${tickMs} was doubled`)
    // A job stands for all ticks up to the time at which it was appended.
    assert.ok(tickMs <= Math.max(before.tickMs, before.timestampMs) + 1000, `a tick before ${tickMs} was left out`)
    assert.ok(ran.has(`tick-${tickMs}`), `the tick ${tickMs} never ran`)
  }
  assert.ok(ticks.length >= faultCount)
  assert.partialDeepStrictEqual(await queue.info(), { dead: 0, expired: 0 })
  t.diagnostic(`${added.length} jobs and ${ticks.length} ticks`)
  for (const { said } of cluster.nodes) assert.doesNotMatch(said, /"level":"error"/)
})
