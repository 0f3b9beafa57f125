import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import type { SharePartitionQueue } from './queue.ts'
import { walk } from './testing/walk.ts'

const firstSeed = Number(process.env['TEST_SEED'] ?? 1)
const seeds = Number(process.env['QUEUE_WALKS'] ?? 15)
const steps = 500

type Edit = readonly [file: `${string}.ts`, from: string, to: string]

/** Bounds so small that every version takes several changes, and background work several ticks. */
const smallBounds: readonly Edit[] = [
  ['unwritten.ts', 'rangesMax = 4096', 'rangesMax = 2'],
  ['records.ts', 'stepRanges = 2048', 'stepRanges = 1'],
  ['queue.ts', 'admittedMax = 64 * pageSize', 'admittedMax = 3'],
  ['queue.ts', 'keysKeptMin = 4096', 'keysKeptMin = 5'],
]

const plantedBugs: Readonly<Record<string, readonly [RegExp, ...Edit[]]>> = {
  'a failed write is forgotten': [
    /behind|not durable|stored|comes again/,
    ['unwritten.ts', 'this.#unconfirmed ??= ', 'this.#unconfirmed = '],
  ],
  'a state update counts as durable after only its first write': [
    /behind|stored|comes again|count of locks/,
    ...smallBounds,
    ['unwritten.ts', 'this.#remaining.size === 0 && this.#sentFrontier === this.#frontier', 'true'],
  ],
  'the read position is stored without the due times of earlier records': [
    /early/,
    ['unwritten.ts', 'includesDefaults || !isDefaultState(run)', 'includesDefaults || run.deliveryCount > 0'],
  ],
  'a key is unblocked before the completion of its record is durable': [
    /not durable/,
    [
      'records.ts',
      'this.letters.delete(from, to)',
      '$&; if (this.keys?.listed.has(from)) this.keys.ended.add(from, from + 1)',
    ],
  ],
  'a new leader does not read the keys again': [
    /two locks|not durable/,
    ['queue.ts', 'this.#records.learnKey({ from: offset, to: offset + 1 }, found)', 'if (this.#records.roundRobin) $&'],
  ],
  'a dead letter is written before the job’s dead state is durable': [
    /before its mark/,
    ['records.ts', 'this.state.details.set(from, to, details)', '$&; if (details.dead) this.letters.add(from, to)'],
  ],
  'a read finishes offsets that it did not cover': [
    /vanished/,
    ['queue.ts', 'uncovered({ from: read.from,', 'uncovered({ from: 0,'],
  ],
  'an acknowledgement with an outdated lock id is accepted': [
    /wrong outcome/,
    ['locks.ts', 'lock.grant.lockId !== holder.lockId', 'lock.grant.lockId < holder.lockId'],
  ],
  "a new leader's lock id is accepted for a lock of the previous leader": [
    /wrong outcome/,
    ['locks.ts', 'lock.grant.formerOwner !== holder.formerOwner', 'false'],
  ],
  'a leader handover does not store the read position': [
    /count of locks/,
    ['queue.ts', 'this.#records.passEmpty(this.#records.state.frontier)', ''],
  ],
  'a cancellation finishes a locked record': [
    /vanished|behind|wrong/,
    ['queue.ts', "if (this.stateOf(offset) === 'waiting')", "if (this.stateOf(offset) !== 'finished')"],
  ],
  'a new leader expires jobs that are retried from their dead letters': [
    /vanished|behind/,
    ['records.ts', 'revived.filter(({ offset }) => state.unfinished.has(offset))', '[]'],
  ],
  'a job that is retried from its dead letter does not block its key': [
    /two locks/,
    ['records.ts', 'this.keys.append(offset, key)', '{}'],
  ],
  'a new leader does not read the priorities again': [
    /order of delivery/,
    ['ready.ts', 'this.unranked.addAll(unfinished)', ''],
  ],
  'a retried record loses its priority': [
    /order of delivery/,
    ['records.ts', 'enter(from, to, null)', 'enter(from, to, 0)'],
  ],
  "a leader change loses a locked job's attempt limit": [
    /wrong|early/,
    ['queue.ts', 'ownerEpoch, rules }', 'ownerEpoch }'],
  ],
  'a delivery that was undone still counts as an attempt': [
    /wrong/,
    ['queue.ts', 'void {\n    this.#revertDeliveryCount(lock)', 'void {'],
  ],
  'a paused queue delivers': [/paused/, ['queue.ts', 'this.#config.isPaused === true || ', '']],
  "a lock from the previous leader does not count toward its key's concurrency limit": [
    /passes its limit/,
    ['queue.ts', 'this.#records.roundRobin?.learn(from, key, 0, true)', ''],
  ],
  "an ended lock still counts toward its key's concurrency limit": [
    /ready records of a key/,
    ['records.ts', 'this.roundRobin?.countLocks(lock, -1)', ''],
  ],
  'one key is served repeatedly while other keys wait': [
    /misses its turn/,
    ['key-round-robin.ts', 'isInCurrentRound && !hasStarted &&', 'isInCurrentRound &&'],
  ],
  'a lock from the previous leader does not block its key': [
    /two locks|not durable/,
    ['queue.ts', 'this.#records.keys?.append(from, key)', ''],
  ],
}

const folder = mkdtempSync(join(tmpdir(), 'tidelog-queue-walk-'))
after(() => rmSync(folder, { recursive: true }))

/** Loads edited copies of the files. All other imports lead back to the sources. */
async function editedQueue(edits: readonly Edit[]): Promise<typeof SharePartitionQueue> {
  const copy = mkdtempSync(join(folder, 'copy-'))
  const edited = new Set(['queue.ts', 'records.ts', ...edits.map(([file]) => file)])
  for (const name of edited) {
    let text = readFileSync(new URL(name, import.meta.url), 'utf8')
    for (const [, from, to] of edits.filter(([file]) => file === name)) {
      assert.equal(text.split(from).length, 2, `${name} has "${from}" once`)
      text = text.replace(from, to)
    }
    const redirected = text.replace(/from '(\.[^']+)'/g, (line, path: string) =>
      edited.has(path.slice(2)) ? line : `from '${new URL(path, import.meta.url)}'`,
    )
    writeFileSync(join(copy, name), redirected)
  }
  writeFileSync(join(copy, 'package.json'), '{"type":"module"}')
  return (await import(pathToFileURL(join(copy, 'queue.ts')).href)).SharePartitionQueue
}

describe('a test of a queue with random operations', () => {
  it('finds no difference from the reference model', () => {
    const seen = new Set<string>()
    for (let seed = firstSeed; seed < firstSeed + seeds; seed++) for (const what of walk(seed, steps)) seen.add(what)
    const expected = [
      'cancelled',
      'cleared',
      'crash',
      'dead letter',
      'delivered after a wait',
      'delivered after its key',
      'held back by its key',
      'locks handed over',
      'notLocked',
      'ok',
      'overtaken',
      'promoted',
      'retry',
      'revived',
      'spent by crashes',
      'took turns',
    ]
    assert.deepEqual([...seen].sort(), expected)
  })

  it('finds no difference from the reference model when the queue works in very small steps', async () => {
    const QueueClass = await editedQueue(smallBounds)
    for (let seed = firstSeed; seed < firstSeed + seeds; seed++) walk(seed, steps, QueueClass)
  })

  for (const [name, [symptom, ...edits]] of Object.entries(plantedBugs))
    it(`detects a planted bug: ${name}`, async () => {
      const QueueClass = await editedQueue(edits)
      assert.throws(() => {
        for (let seed = 1; seed <= 100; seed++) walk(seed, steps, QueueClass)
      }, symptom)
    })
})
