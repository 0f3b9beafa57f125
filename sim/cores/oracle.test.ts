/**
 * The oracle is tested by what it must catch and by what it must let pass. Here is what it must let pass: sound histories, with
 * whatever faults excuse in them, and next to each what the same fault does not excuse.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ProduceRequest, ReadRecord } from './client-gateway.ts'
import type { Destroyed } from './history.ts'
import { judge } from './oracle.ts'
import { by, kinds, log, Story } from './testing/story.ts'

test('the history checker accepts a valid history with retries, a failover, a zombie leader and a restart', () => {
  const story = new Story()
  const a = story.batch(2)
  const b = story.batch(2, by(0))
  const c = story.batch(1, by(2))
  const d = story.batch(1)
  const e = story.batch(1, by(0, 1))
  story.refused(a, 'NOT_ENOUGH_REPLICAS').ok(a, 0).unknown(b)
  story.read(0, log(0, [a]), 2).read(1, log(0, [a]).slice(1), 2, { node: 2 })
  // Node 2 takes over and keeps b; the one that wrote before goes on saying what it knew.
  story.ok(b, 2, 2, 2).ok(c, 4, 2, 2)
  story.read(2, log(2, [b], [c, 2]), 5, { node: 2, epoch: 2, isWriter: true })
  story.read(2, [], 2, { node: 1, epoch: 1 })
  story.unknown(d, d).ok(e, 6, 2, 2)
  const all = log(0, [a], [b], [c, 2], [d, 2], [e, 2], [d, 2])
  story.read(0, all, 8, { node: 3, epoch: 2 }).note({ type: 'restarted', node: 3 })
  story.read(4, [], 4, { node: 3, epoch: 2 })
  story.trim(2).note({ type: 'trimmed', partition: 0, offset: 2 })
  story.drained(all.slice(2), { epoch: 2, isWriter: false })
  assert.deepEqual(kinds(story), [])
})

test('the history checker accepts a delayed read response that is older than responses that overtook it', () => {
  const story = new Story()
  const a = story.batch()
  const b = story.batch()
  const early = story.ask(0)
  story
    .ok(a, 0)
    .ok(b, 1)
    .read(0, log(0, [a], [b]))
    .answer(early, [], 0)
  story.drained(log(0, [a], [b]))
  assert.deepEqual(kinds(story), [])
})

test('the history checker lets a leader change lose acks=1 records, in strict mode only if the loss is declared', () => {
  const lose = (tellsWriterLosses: boolean, isTold: boolean) => {
    const story = new Story()
    const a = story.batch()
    const b = story.batch(2, { acks: 1 })
    const c = story.batch()
    story.ok(a, 0).ok(b, 1)
    if (isTold) story.destroyed({ from: 1, to: 3, what: 'writer only' })
    story.ok(c, 1, 2, 2).drained(log(0, [a], [c, 2]), { epoch: 2, isWriter: false })
    return kinds(story, tellsWriterLosses)
  }
  assert.deepEqual(lose(false, false), [])
  assert.deepEqual(lose(true, true), [])
  assert.deepEqual(lose(true, false), ['lost write'])
})

test('the history checker refuses that loss if acks=1 promises as much as acks=all', () => {
  const story = new Story()
  const a = story.batch(1, { acks: 1 })
  const b = story.batch()
  story.ok(a, 0).ok(b, 0, 2, 2)
  story.drained(log(0, [b, 2]), { epoch: 2, isWriter: false })
  assert.deepEqual(judge(story.history), [])
  assert.notDeepEqual(judge(story.history, { isAcksOneSafe: true }), [])
})

test('the history checker lets a replaced leader acknowledge acks=1 batches for a short time', () => {
  const story = new Story()
  const a = story.batch()
  const b = story.batch(1, { acks: 1 })
  const c = story.batch(1, { acks: 1 })
  story.ok(a, 0)
  const early = story.send(b)
  story.read(0, log(0, [a]), 1, { node: 2, epoch: 2, isWriter: true }).ok(c, 2)
  for (let i = 0; i < 5; i++) story.unknown(story.batch())
  story.note({ type: 'acknowledged', request: early, base: 1, leaderEpoch: 1 })
  // The one in charge goes on alone for as long as it likes.
  story.ok(story.batch(1, { acks: 1 }), 3, 2, 2)
  assert.deepEqual(kinds(story), [])
})

test('the history checker accepts sequence errors, and epoch errors for an old producer epoch', () => {
  const story = new Story()
  story.refused(story.batch(1, by(0)), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  story.refused(story.batch(1, by(0)), 'INVALID_PRODUCER_EPOCH', false).ok(story.batch(1, by(0, 1)), 0)
  story.refused(story.batch(1, by(1)), 'INVALID_PRODUCER_EPOCH')
  assert.deepEqual(kinds(story), [])
})

test('the history checker accepts missing sequence numbers only below the log start offset', () => {
  const trimmed = (sequence: number, epoch: number) => {
    const story = new Story()
    const a = story.batch(1, by(0))
    const b = story.batch(1, by(1))
    const c = story.batch(1, by(0, 1))
    const d = story.batch(1, by(sequence, epoch))
    story.unknown(a, b, c, d).trim(1)
    return kinds(story.drained(log(1, [b], [d]), { logStart: 1 }))
  }
  assert.deepEqual(trimmed(2, 0), [])
  assert.deepEqual(trimmed(3, 0), ['out of order'])
  assert.deepEqual(trimmed(1, 1), ['out of order'])
})

test('the history checker accepts reused offsets only after the simulator has declared those records lost', () => {
  const lose = (loss: Partial<Destroyed> | null) => {
    const story = new Story()
    const a = story.batch()
    const b = story.batch(2, by(0))
    const c = story.batch(1, by(2))
    story
      .ok(a, 0)
      .ok(b, 1)
      .read(0, log(0, [a], [b]))
    if (loss !== null) story.destroyed(loss)
    story.ok(c, 1, 2, 2).read(0, log(0, [a], [c, 2]), 2, { node: 2, epoch: 2, isWriter: true })
    return kinds(story.drained(log(0, [a], [c, 2]), { epoch: 2, isWriter: false }))
  }
  assert.deepEqual(lose({ from: 1, to: 3 }), [])
  assert.notDeepEqual(lose(null), [])
  assert.notDeepEqual(lose({ from: 2, to: 3 }), [])
  assert.notDeepEqual(lose({ from: 1, to: 3, what: 'writer only' }), [])
})

test('the history checker excuses a declared loss only in its offset range and for older leader epochs', () => {
  const lost = { from: 1, to: 3, belowLeaderEpoch: 2 } as const
  const after = (tell: (story: Story, a: ProduceRequest, b: ProduceRequest) => Story) => {
    const story = new Story()
    const a = story.batch(1)
    const b = story.batch(2, by(0))
    story
      .ok(a, 0)
      .ok(b, 1)
      .read(0, log(0, [a], [b]))
    return kinds(tell(story.destroyed(lost), a, b))
  }
  const newWriter = { node: 2, epoch: 2, isWriter: true }
  const fresh = (story: Story) => story.batch()
  // An old acknowledgement that comes late claims nothing any more; one of the new epoch does.
  assert.deepEqual(
    after((story, _, b) => story.ok(b, 1).ok(fresh(story), 1, 2, 2)),
    [],
  )
  assert.deepEqual(
    after(story => story.ok(fresh(story), 1, 2, 2).ok(fresh(story), 1, 2, 2)),
    ['lost write'],
  )
  // The batch that was lost may be written again, once.
  assert.deepEqual(
    after((story, _, b) => story.ok(b, 3, 2, 2)),
    [],
  )
  assert.deepEqual(
    after((story, _, b) => story.ok(b, 3, 2, 2).ok(b, 5, 2, 2)),
    ['duplicate'],
  )
  // What lay before and behind the range stays.
  assert.deepEqual(
    after(story => story.ok(story.batch(), 0, 2, 2)),
    ['inconsistent offsets'],
  )
  assert.deepEqual(
    after((story, a) =>
      story
        .ok(story.batch(), 3, 2, 2)
        .ok(story.batch(), 3, 2, 2)
        .read(0, log(0, [a]), 4, newWriter),
    ),
    ['lost write'],
  )
  // The watermark falls to where the loss begins, not below.
  assert.deepEqual(
    after((story, a) => story.read(0, log(0, [a]), 1, newWriter)),
    [],
  )
  assert.deepEqual(
    after(story => story.read(0, [], 0, newWriter)),
    ['stale watermark', 'watermark regress'],
  )
})

test('the history checker reports a lost acks=all record even if unreplicated records were declared lost', () => {
  const story = new Story()
  const a = story.batch()
  const b = story.batch()
  story.ok(a, 0).destroyed({ from: 0, to: 1, what: 'writer only' }).unknown(b)
  story.drained(log(0, [b, 2]), { epoch: 2, isWriter: false })
  assert.deepEqual([...new Set(kinds(story))], ['lost write'])
})

test('the history checker reports a missing acks=1 record if no deletion or leader change explains it', () => {
  const story = (end: number) => {
    const told = new Story()
    const solo = () => told.batch(2, { acks: 1 })
    const a = solo()
    const b = solo()
    const c = solo()
    told.ok(a, 0).ok(b, 2).ok(c, 4).trim(3)
    return kinds(told.drained(log(2, [b], [c]).slice(1, end - 2), { logStart: 3 }))
  }
  assert.deepEqual(story(6), [])
  assert.deepEqual(story(4), ['lost write'])
})

test('the history checker accepts a lower high watermark from a node that restarted during the read', () => {
  const story = new Story()
  const a = story.batch()
  story.unknown(a).read(0, log(0, [a]), 1, { node: 2 })
  const request = story.ask(1, 2)
  story.note({ type: 'restarted', node: 2 }).answer(request, [], 0, { node: 2 })
  assert.deepEqual(kinds(story), [])
})

test('the history checker lets a segment without replicas be unreadable, but reports reuse of its offsets', () => {
  const tell = (story: Story, then: (story: Story, records: ReadRecord[]) => Story) => {
    const a = story.batch()
    const b = story.batch(2)
    const c = story.batch()
    story.ok(a, 0).ok(b, 1).ok(c, 3)
    story.read(0, log(0, [a], [b], [c])).destroyed({ from: 1, to: 3, belowLeaderEpoch: Number.POSITIVE_INFINITY })
    for (const node of [1, 2, 3]) {
      for (const batch of [a, c]) {
        const base = batch === a ? 0 : 3
        story.answer(story.ask(base, node, true), log(base, [batch]), 4, { node })
      }
      const unreadable = [[1, 3]] as const
      story.note({
        type: 'drained',
        node,
        partition: 0,
        logStart: 0,
        highWatermark: 4,
        leaderEpoch: 1,
        unreadable,
      })
    }
    return kinds(then(story, log(0, [a], [c], [a], [c])))
  }
  assert.deepEqual(
    tell(new Story(), story => story),
    [],
  )
  const other = tell(new Story(), story => {
    const late = story.batch(2)
    return story.unknown(late).read(1, log(1, [late]), 4)
  })
  assert.ok(other.includes('inconsistent offsets'))
})

test('the history checker reports an acknowledgement without an offset, even if the batch is in the log', () => {
  const story = new Story()
  const a = story.batch(1, by(0))
  assert.notDeepEqual(kinds(story.ok(a, -1).drained(log(0, [a]))), [])
})

test('the history checker reports a missing batch that was acknowledged in an unknown leader epoch', () => {
  const story = new Story()
  story.note({ type: 'acknowledged', request: story.send(story.batch()), base: 0, leaderEpoch: null })
  assert.ok(kinds(story.drained(log(0))).includes('lost write'))
})
