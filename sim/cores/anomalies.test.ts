/** What the oracle must catch: for each kind of anomaly, histories that differ from a sound one by exactly that. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type AnomalyKind, anomalyKinds } from './anomalies.ts'
import { by, kinds, log, Story } from './testing/story.ts'

/** One history for each way that a kind shows. */
const planted: readonly (readonly [AnomalyKind, string, (story: Story) => void])[] = [
  [
    'duplicate',
    'a retry of an idempotent producer is acknowledged at another offset',
    story => {
      const a = story.batch(1, by(0))
      story.ok(a, 0).ok(a, 1)
    },
  ],
  [
    'duplicate',
    'a batch of an idempotent producer is read at two offsets',
    story => {
      const a = story.batch(2, by(0))
      story.unknown(a, a).read(0, log(0, [a], [a]))
    },
  ],
  [
    'duplicate',
    'a non-idempotent batch is stored more often than it was sent',
    story => {
      const a = story.batch()
      story.ok(a, 0).read(0, log(0, [a], [a]))
    },
  ],
  [
    'duplicate',
    'a batch is stored twice, and one of its two attempts is refused later',
    story => {
      const a = story.batch()
      story.ok(a, 0)
      const request = story.send(a)
      story.read(0, log(0, [a], [a])).note({ type: 'refused', request, error: 'X', isDefinite: true })
    },
  ],
  [
    'early deletion',
    'the log starts above the offset that DeleteRecords asked for',
    story => {
      const a = story.batch(2)
      const b = story.batch(2)
      story
        .ok(a, 0)
        .ok(b, 2)
        .trim(2)
        .read(3, log(2, [b]).slice(1), 4, { logStart: 3 })
    },
  ],
  [
    'epoch regress',
    'an older leader epoch follows a newer one in one read',
    story => {
      const a = story.batch()
      const b = story.batch()
      story.unknown(a, b).read(0, log(0, [a, 2], [b, 1]), 2, { epoch: 2 })
    },
  ],
  [
    'epoch regress',
    'an older leader epoch follows a newer one, across reads that go backwards',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .unknown(a, b)
        .read(1, log(1, [b, 1]), 2, { epoch: 2 })
        .read(0, log(0, [a, 2]), 2, { epoch: 2 })
    },
  ],
  [
    'hole',
    'a read skips an offset',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .ok(a, 0)
        .ok(b, 1)
        .read(0, [...log(0, [a]), ...log(2, [b])], 3)
    },
  ],
  [
    'hole',
    'a read begins after the requested offset',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .ok(a, 0)
        .ok(b, 1)
        .read(0, log(1, [b]), 2)
    },
  ],
  [
    'hole',
    'a read skips a record that was written after a loss',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .destroyed({ to: 9, belowLeaderEpoch: 1 })
        .ok(a, 0)
        .ok(b, 1)
        .read(0, log(1, [b]), 2)
    },
  ],
  ['hole', 'a read below the high watermark is empty', story => story.ok(story.batch(), 0).read(0, [], 1)],
  [
    'inconsistent offsets',
    'two reads return different records at one offset',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .unknown(a, b)
        .read(0, log(0, [a]))
        .read(0, log(0, [b]), 1, { node: 2 })
    },
  ],
  [
    'inconsistent offsets',
    'the same record is read with another leader epoch',
    story => {
      const a = story.batch()
      story
        .unknown(a)
        .read(0, log(0, [a, 1]))
        .read(0, log(0, [a, 2]), 1, { node: 2 })
    },
  ],
  [
    'inconsistent offsets',
    'a record is acknowledged where another was read',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .unknown(a)
        .read(0, log(0, [a]))
        .ok(b, 0)
    },
  ],
  [
    'inconsistent offsets',
    'an acks=1 record is acknowledged at the offset of another record of the same epoch',
    story => {
      const a = story.batch()
      const b = story.batch(1, { acks: 1 })
      story
        .unknown(a)
        .read(0, log(0, [a]))
        .ok(b, 0)
    },
  ],
  [
    'lost write',
    'two records are acknowledged at one offset',
    story => story.ok(story.batch(), 0).ok(story.batch(), 0, 2, 2),
  ],
  [
    'lost write',
    'a different record is read at an acknowledged offset',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .ok(a, 0)
        .unknown(b)
        .read(0, log(0, [b, 2]), 1, { epoch: 2, node: 2 })
    },
  ],
  [
    'lost write',
    'the log ends before an acknowledged record',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .ok(a, 0)
        .ok(b, 1)
        .drained(log(0, [a]), { isWriter: false })
    },
  ],
  [
    'lost write',
    'the log ends before a record that was read',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .ok(a, 0)
        .unknown(b)
        .read(0, log(0, [a], [b]), 2, { node: 2 })
      story.note({ type: 'restarted', node: 2 }).drained(log(0, [a]), { isWriter: false })
    },
  ],
  [
    'lost write',
    'an acks=1 record is gone although the leader did not change',
    story => {
      const a = story.batch()
      const b = story.batch(1, { acks: 1 })
      story
        .ok(a, 0)
        .ok(b, 1)
        .drained(log(0, [a]))
    },
  ],
  [
    'lease ignored',
    'a leader acknowledges an acks=1 batch long after it was replaced',
    story => {
      const solo = (records = 1) => story.batch(records, { acks: 1 })
      story.ok(solo(), 0).ok(solo(), 1, 2, 2)
      for (let i = 0; i < 5; i++) story.unknown(solo())
      story.ok(solo(), 1)
    },
  ],
  [
    'offset regress',
    'the high watermark of a running node decreases',
    story => {
      const a = story.batch()
      story
        .unknown(a)
        .read(0, log(0, [a]), 1, { node: 2 })
        .read(0, [], 0, { node: 2 })
    },
  ],
  [
    'offset regress',
    'the log start offset of a running node decreases',
    story => {
      const a = story.batch(3)
      story.unknown(a).trim(2)
      story.read(3, [], 3, { node: 2, logStart: 2 }).read(3, [], 3, { node: 2, logStart: 1 })
    },
  ],
  [
    'out of order',
    'a later sequence number is stored before an earlier one',
    story => {
      const a = story.batch(1, by(0))
      const b = story.batch(1, by(1))
      story.unknown(a, b).drained(log(0, [b], [a]))
    },
  ],
  [
    'out of order',
    'a sequence number is missing',
    story => {
      const a = story.batch(2, by(0))
      const b = story.batch(1, by(2))
      const c = story.batch(1, by(3))
      story.unknown(a, b, c).drained(log(0, [a], [c]))
    },
  ],
  [
    'out of order',
    'the first batch of a producer is missing',
    story => {
      const a = story.batch(1, by(0))
      const b = story.batch(1, by(1))
      story.unknown(a, b).drained(log(0, [b]))
    },
  ],
  [
    'phantom',
    'no producer sent a record that is read',
    story => story.read(0, [{ offset: 0, serial: 77, leaderEpoch: 1 }]),
  ],
  [
    'phantom',
    'a record that is read was sent to another partition',
    story => {
      const a = story.batch(1, { partition: 1 })
      story.unknown(a).read(0, log(0, [a]))
    },
  ],
  [
    'read above the high watermark',
    'a read returns uncommitted records',
    story => {
      const a = story.batch(2)
      story.unknown(a).read(0, log(0, [a]), 1)
    },
  ],
  [
    'refused write is visible',
    'a batch is read after all its attempts were refused',
    story => {
      const a = story.batch()
      story.refused(a).read(0, log(0, [a]))
    },
  ],
  [
    'refused write is visible',
    'a batch is refused after it was read',
    story => {
      const a = story.batch()
      const request = story.send(a)
      story.read(0, log(0, [a])).note({ type: 'refused', request, error: 'X', isDefinite: true })
    },
  ],
  [
    'stale watermark',
    "the leader's high watermark is below an offset that was acknowledged before the read",
    story => story.ok(story.batch(2), 0).read(0, [], 0),
  ],
  [
    'stale watermark',
    'the high watermark is below an offset that was acknowledged out of order',
    story => story.ok(story.batch(), 1).ok(story.batch(), 0).read(0, [], 1),
  ],
  [
    'stale watermark',
    "a later leader's high watermark is below an acknowledged offset",
    story => story.ok(story.batch(2), 0).read(0, [], 0, { node: 2, epoch: 3, isWriter: true }),
  ],
  [
    'torn batch',
    'the first half of a batch is missing',
    story => {
      const a = story.batch()
      const b = story.batch(2)
      story.unknown(a, b).read(0, [...log(0, [a]), ...log(0, [b]).slice(1)])
    },
  ],
  [
    'trim undone',
    'the log starts below the offset that DeleteRecords confirmed',
    story => {
      const a = story.batch(3)
      story.ok(a, 0).trim(2).note({ type: 'trimmed', partition: 0, offset: 2 })
      story.drained(log(0, [a]))
    },
  ],
  [
    'two writers',
    'two nodes claim to be the leader in one epoch',
    story => story.read(0, [], 0, { node: 1, isWriter: true }).read(0, [], 0, { node: 2, isWriter: true }),
  ],
  [
    'two writers',
    'two nodes acknowledge in one epoch',
    story => story.ok(story.batch(1, { acks: 1 }), 0, 1, 1).ok(story.batch(1, { acks: 1 }), 1, 1, 2),
  ],
  [
    'unjustified refusal',
    'the newest epoch of a producer is refused as an old one',
    story => {
      story.ok(story.batch(1, by(0)), 0)
      story.refused(story.batch(1, by(0, 1)), 'INVALID_PRODUCER_EPOCH')
    },
  ],
  [
    'unreadable',
    'too few nodes return a record in the final read',
    story => {
      const a = story.batch()
      story.ok(a, 0).drained(log(0, [a]), {}, [1, 2])
      story.note({
        type: 'drained',
        node: 3,
        partition: 0,
        logStart: 0,
        highWatermark: 0,
        leaderEpoch: 1,
        unreadable: [[0, 1]],
      })
    },
  ],
  [
    'watermark regress',
    'a new leader has a lower high watermark than its predecessor',
    story => {
      const a = story.batch(2)
      story.unknown(a).read(0, log(0, [a]))
      story.read(0, log(0, [a]).slice(0, 1), 1, { node: 2, epoch: 2, isWriter: true })
    },
  ],
  [
    'watermark regress',
    'a zombie leader commits above the start of the new epoch',
    story => {
      const a = story.batch(2)
      story.read(0, [], 0, { node: 2, epoch: 2, isWriter: true }).unknown(a)
      story.read(0, log(0, [a]))
    },
  ],
  [
    'written in the past',
    'a batch is stored below an offset that was acknowledged before it was sent',
    story => {
      const a = story.batch()
      const b = story.batch()
      story
        .ok(a, 1)
        .unknown(b)
        .read(0, log(0, [b], [a]))
    },
  ],
  [
    'zombie write',
    'an older producer epoch is stored after a newer one',
    story => {
      const a = story.batch(1, by(0))
      const b = story.batch(1, by(0, 1))
      story.unknown(a, b).drained(log(0, [b], [a]))
    },
  ],
]

for (const [kind, title, plant] of planted) {
  test(`the cluster history checker reports "${kind}" when ${title}`, () => {
    const story = new Story()
    plant(story)
    assert.ok(kinds(story).includes(kind), `found: ${kinds(story).join(', ') || 'nothing'}`)
  })
}

test('every kind of anomaly that the cluster history checker knows has a test case', () => {
  assert.deepEqual([...new Set(planted.map(([kind]) => kind))].sort(), [...anomalyKinds].sort())
})
