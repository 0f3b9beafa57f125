/**
 * The part of a group that is in the log: its last stored generation and its offsets. Each record holds alone and the newest
 * of a key counts, so the log may be replayed from any point at which all live state was written anew.
 *
 * Offsets that a transaction commits are staged until its marker comes, and hold from there on: what was committed between, by
 * anybody, is older.
 */
import { invariant, unreachable } from '../../../base/invariant.ts'
import type { ProducerIdentity, Staged } from '../../state/state-log.ts'
import type { CommittedOffset, GroupRecord } from '../model/group-record.ts'
import type { Group, Offsets } from './state.ts'

/** Takes over a record that is durable; in the order of the log. After the last one of the log comes the event `loaded`. */
export function applyRecord(group: Group, record: GroupRecord, producer: ProducerIdentity | null = null): void {
  invariant(record.groupId === group.groupId, 'a record goes to its own group')
  if (producer !== null) {
    stage(group, record, producer)
    return
  }
  switch (record.of) {
    case 'group':
      // With a membership, a generation is the late write of a classic group that has changed its kind since.
      if (group.membership === null || record.value === null) group.stored = record.value
      return
    // The membership that wrote it takes it over.
    case 'kind':
      return
    case 'offset':
      if (record.value === null) removeOffset(group.offsets, record.topic, record.partition)
      else putOffset(group.offsets, record.topic, record.partition, record.value)
      return
    default:
      unreachable(record)
  }
}

function stage(group: Group, record: GroupRecord, { producerId, producerEpoch }: ProducerIdentity): void {
  if (record.of !== 'offset' || record.value === null) return
  const staged = group.staged.get(producerId) ?? { producerEpoch, offsets: new Map() }
  staged.producerEpoch = producerEpoch
  group.staged.set(producerId, staged)
  putOffset(staged.offsets, record.topic, record.partition, record.value)
}

/** The marker of a transaction is durable; returns what is committed by it. */
export function endTransaction(group: Group, producerId: number, isCommit: boolean): Offsets {
  const staged = group.staged.get(producerId)
  group.staged.delete(producerId)
  if (staged === undefined || !isCommit) return new Map()
  for (const { topic, partition, value } of eachOffset(staged.offsets))
    putOffset(group.offsets, topic, partition, value)
  return staged.offsets
}

/** Whether a transaction may still change what the group has committed of a partition: it is staged, or about to be. */
export function isUnstable(group: Group, topic: string, partition: number): boolean {
  for (const { offsets } of group.staged.values()) if (offsets.get(topic)?.has(partition)) return true
  for (const { producer, records } of group.writes.values()) {
    if (producer === null) continue
    if (records.some(record => record.of === 'offset' && record.topic === topic && record.partition === partition))
      return true
  }
  return false
}

/** All live state that is staged. */
export function stagedOf(group: Group): Staged<GroupRecord>[] {
  return Array.from(group.staged, ([producerId, { producerEpoch, offsets }]) => ({
    producer: { producerId, producerEpoch },
    records: offsetRecords(group.groupId, offsets),
  }))
}

/** All live state: what the log has to hold, and all it has to hold, of this group. */
export function recordsOf(group: Group): GroupRecord[] {
  const { groupId } = group
  const records: GroupRecord[] = [...(group.membership?.records() ?? [])]
  if (group.stored !== null) records.push({ of: 'group', groupId, value: group.stored })
  records.push(...offsetRecords(groupId, group.offsets))
  return records
}

function offsetRecords(groupId: string, offsets: Offsets): GroupRecord[] {
  return Array.from(eachOffset(offsets), each => ({ of: 'offset', groupId, ...each }))
}

export function* eachOffset(offsets: Offsets): Generator<{ topic: string; partition: number; value: CommittedOffset }> {
  for (const [topic, partitions] of offsets)
    for (const [partition, value] of partitions) yield { topic, partition, value }
}

/** Takes out those that are meant, and returns them. */
export function takeOffsets(offsets: Offsets, isMeant: (topic: string, value: CommittedOffset) => boolean) {
  const taken = Array.from(eachOffset(offsets)).filter(({ topic, value }) => isMeant(topic, value))
  for (const { topic, partition } of taken) removeOffset(offsets, topic, partition)
  return taken
}

function putOffset(offsets: Offsets, topic: string, partition: number, value: CommittedOffset) {
  const partitions = offsets.get(topic)
  if (partitions === undefined) offsets.set(topic, new Map([[partition, value]]))
  else partitions.set(partition, value)
}

function removeOffset(offsets: Offsets, topic: string, partition: number): void {
  const partitions = offsets.get(topic)
  partitions?.delete(partition)
  if (partitions?.size === 0) offsets.delete(topic)
}
