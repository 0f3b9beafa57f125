import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import type { SealReason } from '../../chain/segment.ts'
import { runSteps } from '../../io/steps.ts'
import { chainEvents, type TopicChains } from './chain-events.ts'

const segment = (writer: number, createdAtMs: number, sealReason: SealReason = 'none') => ({
  writer: writer as NodeId,
  createdAtMs,
  sealReason,
})

type Link = ReturnType<typeof segment> & Partial<TopicChains['partitions'][number]['chain'][number]>

/** Without epochs of their own, the segments follow each other directly. */
async function eventsOf(topics: readonly { name: string; partitions: readonly { chain: readonly Link[] }[] }[]) {
  const chains = new Map<readonly Link[], TopicChains['partitions'][number]>()
  const numbered = ({ chain }: { chain: readonly Link[] }) => {
    const known = chains.get(chain) ?? {
      chain: chain.map((one, i) => ({ writeEpoch: i + 1, recoveryEpoch: null, ...one })),
    }
    chains.set(chain, known)
    return known
  }
  const all = topics.map(({ name, partitions }) => ({ name, partitions: partitions.map(numbered) }))
  const events = await runSteps(machineClock, chainEvents(all))
  return events.map(({ kind, atMs, from, to, segments }) => `${atMs} ${kind} ${from}>${[...to].sort()} x${segments}`)
}

test('the cluster timeline shows a failover of many partitions as one event, and a later failover as another', async () => {
  const partitions = Array.from({ length: 3_000 }, (_, i) => ({
    chain: [segment(2, 0, 'recovery'), segment(i % 2 === 0 ? 1 : 3, 59_000 + 3 * i)],
  }))
  const later = { chain: [segment(2, 0, 'recovery'), segment(1, 90_000)] }
  assert.deepEqual(await eventsOf([{ name: 't', partitions: [...partitions, later] }]), [
    '59000 failover 2>1,3 x3000',
    '90000 failover 2>1 x1',
  ])
})

test("the cluster timeline derives an event's kind from why a segment was sealed, and shows no event for compaction", async () => {
  const chain = [
    segment(1, 0, 'compaction'),
    segment(1, 1_000, 'size'),
    segment(2, 2_000, 'age'),
    segment(2, 3_000, 'recovery'),
    segment(2, 4_000, 'replica lost'),
    segment(2, 5_000, 'rotation'),
    segment(3, 6_000, 'size'),
    segment(3, 61_000),
  ]
  assert.deepEqual(await eventsOf([{ name: 't', partitions: [{ chain }] }]), [
    '2000 roll null>2 x2',
    '4000 recovery 2>2 x1',
    '5000 replicas null>2 x1',
    '6000 handover 2>3 x1',
    '61000 roll null>3 x1',
  ])
})

test('the cluster timeline dates a failover by the segment that directly followed it, never by a later one', async () => {
  const recovered = { ...segment(3, 0, 'recovery'), writeEpoch: 1, recoveryEpoch: 3 }
  const partitions = [
    { chain: [recovered, { ...segment(1, 5_000), writeEpoch: 4 }] },
    { chain: [recovered, { ...segment(2, 90_000), writeEpoch: 6 }] },
  ]
  assert.deepEqual(await eventsOf([{ name: 't', partitions }]), ['5000 failover 3>1 x1'])
})

test('the cluster timeline reads only the newest segments of each of 10,000 partitions', async () => {
  const chain = Array.from({ length: 1_000 }, (_, i) => segment(1, i, 'size'))
  const partitions = Array.from({ length: 10_000 }, () => ({ chain }))
  assert.deepEqual(await eventsOf([{ name: 't', partitions }]), ['991 roll null>1 x90000'])
})
