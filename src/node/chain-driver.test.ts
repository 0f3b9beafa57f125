import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import type { RestoredSegment } from '../chain/events.ts'
import type { Peer } from '../chain/messages.ts'
import type { PartitionId } from '../chain/segment.ts'
import { defaultChainSettings } from '../chain/settings.ts'
import { Metadata } from '../cluster/metadata.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { ChainDriver } from './chain-driver.ts'
import type { NodePorts } from './ports.ts'

const peer = (nodeId: number): Peer => ({ nodeId: nodeId as NodeId, diskId: `d${nodeId}` as never, incarnation: 2 })
const partitionOf = (topic: string) => ({ topicId: topic as TopicId, index: 0 })

const found = (topic: string, segment: number): RestoredSegment => ({
  partition: partitionOf(topic),
  segment: segment as SegmentId,
  base: 0 as Offset,
  epoch: 1,
  fenceEpoch: 1,
  end: 5 as Offset,
  sealedEnd: 5 as Offset,
  standing: 'clean',
  producersAtBase: null,
  bytes: 0,
  producers: null,
})

/** What the writer of a segment sends to begin with. */
const opening = (topic: string, segment: number) => ({
  type: 'message' as const,
  from: peer(2),
  message: {
    type: 'append' as const,
    partition: partitionOf(topic),
    segment: segment as SegmentId,
    epoch: 1,
    segmentBase: 0 as Offset,
    commit: 0 as Offset,
    producers: [],
    batches: [],
  },
})

function begin(...restored: RestoredSegment[]) {
  const done: string[] = []
  const unknown: string[] = []
  const ports = {
    clock: new ManualClock(),
    storage: {
      write: (_: number, { kind, segment }: { kind: string; segment: number }) => done.push(`${kind} ${segment}`),
    },
    hooks: { onUnknown: (partitions: PartitionId[]) => unknown.push(...partitions.map(({ topicId }) => topicId)) },
    network: {
      send: (to: number, _: string, { message }: { message: { type: string } }) =>
        done.push(`${message.type} to ${to}`),
    },
  } as unknown as NodePorts
  const fail = () => assert.fail()
  const driver = new ChainDriver({
    isRestored: false,
    ticker: { isResting: false, isWatching: false, hurry: () => {} },
    settings: defaultChainSettings,
    ports,
    node: { metadata: new Metadata(), request: fail },
    propose: fail,
    place: fail,
    onHalt: fail,
  })
  driver.begin(peer(1), restored, {})
  return { driver, done, unknown }
}

test('a restarted node drops its replicas of deleted topics once its metadata has caught up', () => {
  const { driver, done, unknown } = begin(found('kept', 1), found('deleted', 2))
  driver.feed(opening('new', 3))
  assert.deepEqual(done, ['open 3', 'ack to 2'])
  driver.lease(1000, topicId => topicId === 'kept')
  driver.lease(2000, () => assert.fail())
  assert.deepEqual([done.slice(2), unknown], [['drop 2'], ['deleted']])
  assert.deepEqual([...(driver.chain?.partitions.keys() ?? [])], ['kept-0', 'new-0'])
})

test('a late append does not revive a topic that was created and deleted while the node was paused', () => {
  const { driver, done } = begin()
  driver.feed({ type: 'metadata', partition: partitionOf('short-lived'), record: null })
  driver.feed({ type: 'segments', newest: 5 as SegmentId })
  driver.feed(opening('short-lived', 5))
  assert.deepEqual([done, driver.chain?.partitions.size], [['fenced to 2'], 0])
})
