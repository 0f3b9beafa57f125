import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import type { Partition, Segment } from '../../chain/segment.ts'
import { brokerConfigs, topicSettings } from '../../config/configs.ts'
import { amazonsPrices, pricesOf } from '../../config/store-prices.ts'
import { retainedFrom } from '../../log/retention.ts'
import { mergeRulesOf, nextMerge } from './merge-policy.ts'

const hourMs = 3_600_000
const dayMs = 24 * hourMs
/** A journal rolls the segments in its oldest shared object when it has 48, and puts one a minute. */
const rollMs = 48 * 60_000

const rulesOf = (configs: Record<string, string> = {}) =>
  mergeRulesOf(topicSettings(brokerConfigs(), new Map(Object.entries(configs))))

/** The `i`th segment of a steady writer, with ten offsets. */
function sealed(i: number, facts: Partial<Segment> = {}): Segment {
  const base = i * 10
  const end = i * 10 + 10
  const times = { createdAtMs: i * rollMs, maxTimestamp: (i + 1) * rollMs }
  const archive = [{ object: 'p1-1-1', base, end }]
  const kind = { state: 'sealed', sealReason: 'age', journal: 1, leaderEpoch: 0 }
  return { id: i + 1, base, end, bytes: 10_000, archive, ...kind, ...times, ...facts } as Segment
}

function partitionOf(segments: readonly Segment[]): Partition {
  const next = (segments.at(-1)?.end ?? 0) / 10
  const open = sealed(next, { state: 'open', end: null, archive: [], bytes: 0, maxTimestamp: -1 })
  return { chain: [...segments, open], logStartOffset: segments[0]?.base ?? 0 } as never
}

/** The ids of the first run that is due. */
const due = (facts: Partial<Segment>[], configs?: Record<string, string>) =>
  nextMerge(partitionOf(facts.map((one, i) => sealed(i, one))), rulesOf(configs))?.map(({ id }) => id)

test('adjacent uploaded segments are merged up to a change of leader epoch or a size or time limit', () => {
  assert.equal(due([{}, {}, {}, {}]), undefined)
  const borders = [
    { leaderEpoch: 1 },
    { bytes: 8 << 20 },
    { maxTimestamp: 13 * hourMs },
    { maxTimestamp: -1 },
    { journal: undefined },
    { sealReason: 'compaction' },
    { sealReason: 'forced recovery' },
    { sealReason: 'given up' },
  ] as Partial<Segment>[]
  for (const border of borders) assert.deepEqual(due([{}, {}, border, {}]), [1, 2], JSON.stringify(border))
  const limits = {
    'segment.bytes': '25000',
    'retention.bytes': '350000',
    'tidelog.segment.records': '25',
    'segment.ms': '6000000',
  }
  for (const [name, value] of Object.entries(limits))
    assert.deepEqual(due([{}, {}, {}, {}], { [name]: value }), [1, 2], name)
  assert.equal(due([{}, {}, {}, {}], { 'retention.ms': String(hourMs) }), undefined)
})

test('a segment is not merged before its upload, and one in a multi-partition object is rewritten unmerged', () => {
  assert.equal(due([{}, { archive: [] }, { leaderEpoch: 1 as never }]), undefined)
  assert.deepEqual(due([{}, { archive: [{ object: 'b1-1-1-0', base: 10, end: 20 }] as never }]), [2])
})

/** One partition under the real rules of merging and retention. Thin partitions roll together, so all have the most segments at once. */
function steadyWriter(days: number, retentionMs: number) {
  const rules = rulesOf({ 'retention.ms': String(retentionMs) })
  const seen = { segmentsMax: 0, rolls: 0, merges: 0, sources: 0, rewrittenBytes: 0, lateMsMax: 0 }
  let segments: Segment[] = []
  for (let nowMs = rollMs; nowMs <= days * dayMs; nowMs += rollMs) {
    segments.push(sealed(seen.rolls++))
    seen.segmentsMax = Math.max(seen.segmentsMax, segments.length + 1)
    for (
      let run = nextMerge(partitionOf(segments), rules);
      run !== null;
      run = nextMerge(partitionOf(segments), rules)
    ) {
      const { base, createdAtMs } = run[0]!
      const last = run.at(-1)!
      const bytes = run.reduce((sum, one) => sum + one.bytes, 0)
      segments.splice(segments.indexOf(run[0]!), run.length, { ...last, base, createdAtMs, bytes, sealReason: 'merge' })
      seen.merges++
      seen.sources += run.length
      seen.rewrittenBytes += bytes
    }
    const facts = segments.map(one => ({ ...one, end: one.end as Offset, sealedAtMs: one.maxTimestamp }))
    const start = retainedFrom(facts, 0, 0 as Offset, { retentionMs, retentionBytes: -1 }, nowMs)
    segments = segments.filter(({ base }) => base >= start)
    seen.lateMsMax = Math.max(seen.lateMsMax, nowMs - retentionMs - segments[0]!.createdAtMs)
  }
  return seen
}

test('merging keeps 5,000 low-traffic partitions with a week of retention under 200,000 segments', t => {
  const { segmentsMax, rolls, merges, sources, rewrittenBytes, lateMsMax } = steadyWriter(30, 7 * dayMs)
  const { put, get } = pricesOf(amazonsPrices).request
  // Each new object is read back. A small one is read with one request.
  const [uploading, merging] = [rolls * (put + get), merges * (put + get) + sources * get].map(one => one * 5000)
  t.diagnostic(
    `${segmentsMax * 5000} segments; a month: uploads $${uploading?.toFixed(2)}, merges $${merging?.toFixed(2)}`,
  )
  assert.ok(segmentsMax * 5000 < 200_000)
  assert.ok(merging! < uploading! / 5)
  assert.ok(rewrittenBytes <= rolls * 10_000)
  assert.ok(lateMsMax <= 12 * hourMs)
})

test('with unlimited retention, merging leaves about one segment per week, and rewrites data at most twice', () => {
  const { segmentsMax, rolls, rewrittenBytes } = steadyWriter(70, -1)
  assert.ok(segmentsMax <= 10 + 31, String(segmentsMax))
  assert.ok(rewrittenBytes <= 2 * rolls * 10_000)
})
