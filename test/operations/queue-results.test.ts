/** Priorities, replacements and results on three real nodes, with workers in processes of their own, through faults. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { it } from 'node:test'
import { connect, type Queue } from '../../src/queue.ts'
import { smallInternalTopics } from '../support/js-producers.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 120_000
const hourMs = 3_600_000
const jobCount = 20_000
const jobsPerAdd = 100

const range = (from: number, length: number) => Array.from({ length }, (_, at) => from + at)
const priorityOf = (number: number) => ((number * 8) % 21) - 10
/** Each version has another key, so that a replacement is often in another partition. */
function jobOf(number: number, version: 'delayed' | 'early' | 'final') {
  const value = `${version}-${number}`
  return { id: `job-${number}`, key: value, value, priority: priorityOf(number) }
}

/** A quarter replace a job that was delayed before the fault, and a quarter one that may be ready, running or done. */
async function addThrough(fault: () => Promise<unknown>, producers: readonly Queue<string>[], numbers: number[]) {
  const quarter = (of: number[], rest: number) => of.filter(number => number % 4 === rest)
  const delayed = quarter(numbers, 0).map(number => jobOf(number, 'delayed'))
  await producers[0]?.add(delayed, { ifUnfinished: 'skip', delayMs: hourMs })
  const left = [...numbers]
  const underway = Promise.withResolvers<void>()
  const adding = producers.map(async queue => {
    while (left.length > 0) {
      const some = left.splice(0, jobsPerAdd)
      await queue.add(
        quarter(some, 1).map(number => jobOf(number, 'early')),
        { ifUnfinished: 'replace' },
      )
      if (left.length < numbers.length * 0.7) underway.resolve()
      const added = await queue.add(
        some.map(number => jobOf(number, 'final')),
        { ifUnfinished: 'replace' },
      )
      assert.ok(added.every(({ isStored }) => isStored))
    }
  })
  await Promise.all([...adding, underway.promise.then(fault)])
}

async function takeAll(queue: Queue<number>, count: number): Promise<number[]> {
  const values: number[] = []
  while (values.length < count) {
    const jobs = await queue.take({ max: 30, waitMs: waitMsMax })
    assert.ok(jobs.length > 0, 'a job is lost')
    values.push(...jobs.map(({ value }) => value))
    await Promise.all(jobs.map(job => job.accept()))
  }
  return values
}

it('20,000 jobs with priorities, replacements and results survive restarts and kills', async t => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set: smallInternalTopics })
  await cluster.whole()
  await using stack = new AsyncDisposableStack()
  const urls = cluster.nodes.map(({ httpPort }) => `http://127.0.0.1:${httpPort}`)
  const shared = { timeoutMs: waitMsMax, onError() {} }
  const settings = { ...shared, partitions: 6, lockMs: 15_000, attempts: 100, backoffMs: 0, keepResultsMs: hourMs }
  const producers: Queue<string>[] = []
  // One at each node, so that every fault interrupts an add.
  for (const url of urls) producers.push(await stack.use(connect(url)).queue('jobs', settings))
  const queue = producers[0] as Queue<string>
  const ranked = await stack.use(connect(urls)).queue<number>('ranked', { ...shared, partitions: 1 })

  const said = new Set<string>()
  let repeats = 0
  const startWorker = (transport: string) => {
    const program = join(import.meta.dirname, 'result-worker.ts')
    const child = spawn(process.execPath, [program, transport, ...urls], { stdio: ['pipe', 'pipe', 'inherit'] })
    const lines = createInterface(child.stdout).on('line', line => (said.has(line) ? repeats++ : said.add(line)))
    stack.defer(() => void child.kill('SIGKILL'))
    return { killInJob: () => lines.once('line', () => child.kill('SIGKILL')), child }
  }
  const [doomed] = ['frames', 'http', 'frames'].map(startWorker)
  const kill = async (nodes: readonly Machine[]) => {
    await Promise.all(nodes.map(node => node.kill()))
    await Promise.all(nodes.map(node => node.start()))
  }
  const faults = Object.entries({
    'a leader restarts': async () => (await cluster.leaderOf('ranked', 0)).restart(),
    'a leader is killed': async () => kill([await cluster.leaderOf('ranked', 0)]),
    'a worker is killed': async () => doomed?.killInJob(),
    'a leader of results is killed': async () => kill([await cluster.leaderOf('jobs.results', 0)]),
    'all nodes are killed': () => kill(cluster.nodes),
  })

  for (const [round, [what, fault]] of faults.entries()) {
    const numbers = range((round * jobCount) / faults.length, jobCount / faults.length)
    const waiting = numbers.slice(0, 200)
    await ranked.add(waiting.map(value => ({ value, priority: priorityOf(value) })))
    await addThrough(fault, producers, numbers)
    await cluster.whole(waitMsMax)
    await queue.idle({ timeoutMs: waitMsMax })
    assert.partialDeepStrictEqual(await queue.info(), { delayed: 0, dead: 0, expired: 0 })
    assert.deepEqual(
      await takeAll(ranked, waiting.length),
      waiting.sort((a, b) => priorityOf(b) - priorityOf(a)),
    )
    const haveRun = () => numbers.every(number => said.has(`ran final-${number}`))
    await eventually(waitMsMax, `a run of each job after ${what}`, haveRun)
    t.diagnostic(`${what}: ${repeats} runs were repeated so far`)
  }

  assert.ok(doomed?.child.killed && repeats > 0, 'the faults have cut jobs short')
  assert.deepEqual(
    [...said].filter(line => line.startsWith('ran delayed')),
    [],
  )
  const unstored = new Set(range(0, jobCount).filter(number => said.has(`unstored final-${number}`)))
  t.diagnostic(`workers were told of ${unstored.size} results that were not stored`)
  assert.ok(unstored.size < jobCount / 20)
  for (let from = 0; from < jobCount; from += 1_000) {
    const numbers = range(from, 1_000).filter(number => !unstored.has(number))
    const results = await Promise.all(numbers.map(number => queue.result(`job-${number}`).catch(String)))
    assert.deepEqual(
      results.filter((result, at) => result !== `result of final-${numbers[at]}`),
      [],
    )
  }
  for (const node of cluster.nodes) assert.doesNotMatch(node.said, /"level":"error"/)
})
