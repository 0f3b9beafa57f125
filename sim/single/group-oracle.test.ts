/** As `checker.test.ts`, for groups: a sound history, and one that differs from it for each kind of anomaly. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { KafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { type GroupAnomalyKind, groupAnomalyKinds } from './anomalies.ts'
import { check } from './checker.ts'
import type { CommittedNumber } from './group-history.ts'
import type { HistoryEvent } from './history.ts'

type Draft = HistoryEvent extends infer E ? (E extends unknown ? Omit<E, 'atMs'> : never) : never

class Story {
  readonly events: HistoryEvent[] = []
  #requests = 0

  note(event: Draft): this {
    this.events.push({ ...event, atMs: this.events.length } as HistoryEvent)
    return this
  }

  /** Commits to partition 0. */
  commit(offset: number, error: KafkaErrorName | null = 'NONE', generation = -1): this {
    const request = ++this.#requests
    this.note({ type: 'committing', request, group: 'g', generation, offsets: [{ partition: 0, offset }] })
    return this.note({ type: 'committed', request, error })
  }

  fetch(offset: number | null, ...more: CommittedNumber[]): this {
    const request = ++this.#requests
    this.note({ type: 'offsets asked', request, group: 'g' })
    const offsets = offset === null ? more : [{ partition: 0, offset }, ...more]
    return this.note({ type: 'offsets', request, offsets })
  }

  remove(error: KafkaErrorName | null = 'NONE'): this {
    const request = ++this.#requests
    this.note({ type: 'offsets going', request, group: 'g', partition: null })
    return this.note({ type: 'offsets gone', request, error })
  }

  assigned(member: string, generation: number): this {
    return this.note({ type: 'assigned', group: 'g', generation, member, partitions: [0] })
  }

  restart(): this {
    return this.note({ type: 'down', how: 'power' }).note({ type: 'up' })
  }
}

const found = new Set<string>()

function assertFinds(kind: GroupAnomalyKind | 'ack after failed sync', story: Story): void {
  found.add(kind)
  assert.deepEqual(
    check(story.events).map(anomaly => anomaly.kind),
    [kind],
  )
}

test('the group checker accepts a rewound offset only if it was committed before a restore', () => {
  const restored = () => new Story().commit(1).commit(2).note({ type: 'cluster restored' })
  const kindsOf = ({ events }: Story) => check(events).map(({ kind }) => kind)
  assert.deepEqual(kindsOf(restored().fetch(0)), [])
  assert.deepEqual(kindsOf(restored().fetch(1)), ['commit went back'])
  assert.deepEqual(kindsOf(restored().commit(3).fetch(0)), ['invented commit', 'commit went back'])
  assert.deepEqual(kindsOf(new Story().commit(1).fetch(0)), ['invented commit', 'commit went back'])
})

test('the group checker finds no anomaly in a valid history', () => {
  const story = new Story()
    .fetch(null)
    .commit(1, null)
    .restart()
    .fetch(null)
    .commit(2)
    .fetch(2)
    .commit(3, 'COORDINATOR_NOT_AVAILABLE')
    .fetch(2)
    .commit(4, null)
    .restart()
    .fetch(4)
    .remove()
    .fetch(null)
    .commit(5, 'ILLEGAL_GENERATION')
    .commit(6)
    .remove('NON_EMPTY_GROUP')
    .fetch(6)
    .remove(null)
    .restart()
    .fetch(null)
    .assigned('a', 1)
    .commit(7, 'NONE', 1)
    .assigned('b', 2)
    .commit(8, 'ILLEGAL_GENERATION', 1)
    .assigned('b', 2)
    .fetch(7)
  assert.deepEqual(check(story.events), [])
})

test('the group checker reports an acknowledged commit that is gone after a restart', () =>
  assertFinds('lost commit', new Story().commit(1).restart().fetch(null)))

test('the group checker reports a lost commit that was never acknowledged but had been fetched', () => {
  assertFinds('lost commit', new Story().commit(1, null).fetch(1).restart().fetch(null))
})

test('the group checker reports a commit that is gone although its deletion was refused', () => {
  assertFinds('lost commit', new Story().commit(1).remove('NON_EMPTY_GROUP').fetch(null))
})

test("the group checker lets an offset fetch overtake a deletion, but still checks the deletion's outcome", () => {
  const overtaken = (error: KafkaErrorName | null) =>
    new Story()
      .commit(1)
      .note({ type: 'offsets going', request: 100, group: 'g', partition: null })
      .fetch(1)
      .note({ type: 'offsets gone', request: 100, error })
  assert.deepEqual(check(overtaken(null).fetch(null).events), [])
  assertFinds('deleted offset is back', overtaken('NONE').fetch(1))
  assertFinds('lost commit', overtaken('NON_EMPTY_GROUP').fetch(null))
})

test('the group checker reports a lost commit that followed a deletion with an unknown outcome', () => {
  const undecided = () => new Story().commit(1).remove('NOT_COORDINATOR')
  assert.deepEqual(check(undecided().fetch(null).events), [])
  assertFinds('lost commit', undecided().commit(2).fetch(null))
})

test('the group checker reports a committed offset that reverts to an earlier commit', () =>
  assertFinds('commit went back', new Story().commit(1).commit(2).restart().fetch(1)))

test('the group checker reports a deleted offset that reappears', () => {
  assertFinds('deleted offset is back', new Story().commit(1).remove().restart().fetch(1))
})

test('the group checker reports an offset that was never committed', () =>
  assertFinds('invented commit', new Story().commit(1).fetch(2)))

test('the group checker reports an offset for a partition that had no commit', () => {
  assertFinds('invented commit', new Story().commit(1).fetch(1, { partition: 1, offset: 1 }))
})

test('the group checker reports a refused commit that is visible', () => {
  assertFinds('refused commit is visible', new Story().commit(1).commit(2, 'UNKNOWN_MEMBER_ID').fetch(2))
})

test('the group checker reports a commit that is accepted from an old generation', () => {
  assertFinds('zombie commit', new Story().assigned('a', 1).assigned('b', 2).commit(1, 'NONE', 1))
})

test('the group checker reports a partition that is assigned to two members in one generation', () =>
  assertFinds('assigned twice', new Story().assigned('a', 1).assigned('b', 1)))

test('the group checker reports a commit that is acknowledged after a failed sync', () => {
  assertFinds('ack after failed sync', new Story().note({ type: 'sync failed' }).commit(1))
})

test('the group checker accepts lost commits after reported corruption, but not invented ones', () => {
  const damaged = new Story().commit(1).commit(2).note({ type: 'rot' }).note({ type: 'damage reported' }).fetch(1)
  assert.deepEqual(check(damaged.fetch(null).events), [])
  assertFinds('invented commit', damaged.fetch(3))
})

test("the group checker requires a recreated topic's old offsets to be gone after a restart, and new ones to stay", () => {
  const replaced = new Story()
    .commit(1)
    .note({ type: 'topic going' })
    .fetch(null)
    .commit(2)
    .note({ type: 'topic is new' })
    .fetch(2)
    .restart()
  assert.deepEqual(check(new Story().commit(1).note({ type: 'topic going' }).restart().fetch(1).events), [])
  assertFinds('deleted offset is back', replaced.fetch(2))
  const later = new Story().commit(1).note({ type: 'topic going' }).note({ type: 'topic is new' }).commit(2)
  assertFinds('lost commit', later.restart().fetch(null))
})

test('every kind of anomaly that the group checker knows has a test case', () => {
  assert.deepEqual(
    groupAnomalyKinds.filter(kind => !found.has(kind)),
    [],
  )
})
