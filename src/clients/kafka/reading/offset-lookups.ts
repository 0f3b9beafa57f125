/** The requests that place a cursor: ListOffsets for its start and end, OffsetForLeaderEpoch after a leader's change. */
import { listOffsetsTimes } from '../../../wire/messages/list-offsets.ts'
import type { KafkaError } from '../api/errors.ts'
import { brokerError } from '../connections/broker-errors.ts'
import type { Connection } from '../connections/connection.ts'
import { byTopic, indexed, requests } from '../connections/requests.ts'
import type { Cursor } from './cursor.ts'
import { epochWithin } from './fetched-batches.ts'

/** A cursor in a request, with the epoch of the leader to which the request goes. */
export interface Asked {
  readonly topic: string
  readonly cursor: Cursor
  readonly leaderEpoch: number
}

/** Applies a response to one of its cursors. Returns that partition's error, if it has one. */
export type Apply = (asked: Asked) => KafkaError | null

export const needsLookup = ({ start, stopAt }: Cursor): boolean => start !== null || stopAt === 'end'

export const needsCheck = ({ fetched, checkedEpoch }: Cursor, leaderEpoch: number): boolean =>
  fetched.epoch >= 0 && leaderEpoch > Math.max(fetched.epoch, checkedEpoch)

export const readError = ({ topic, partition }: Cursor, part: { readonly errorCode: number } | undefined): KafkaError =>
  brokerError(`read ${topic}`, part?.errorCode === 0 ? undefined : part, { topic, partition })

/** A date that no record has reached means the end. That is looked up first, or a record in between would be missed. */
function timestampOf({ start, stopAt, endOffset }: Cursor): number {
  if (stopAt === 'end' || start === null) return listOffsetsTimes.latest
  if (typeof start === 'string') return listOffsetsTimes[start]
  return endOffset === null ? listOffsetsTimes.latest : Math.max(start.getTime(), 0)
}

export function listOffsets(connection: Connection, all: readonly Asked[], isolationLevel: number): Promise<Apply> {
  const topics = byTopic(
    all,
    ({ cursor, leaderEpoch }: Asked) => ({
      partitionIndex: cursor.partition,
      currentLeaderEpoch: leaderEpoch,
      timestamp: timestampOf(cursor),
    }),
    (name, partitions) => ({ name, partitions }),
  )
  return connection.request(requests.listOffsets, { replicaId: -1, isolationLevel, topics }).then(response => {
    const partOf = indexed(
      response.topics,
      one => [one.name, one.partitions],
      one => one.partitionIndex,
    )
    return ({ cursor, leaderEpoch }) => {
      const part = partOf(cursor)
      const timestamp = timestampOf(cursor)
      if (part?.errorCode !== 0 || (part.offset < 0 && timestamp < 0)) return readError(cursor, part)
      const { offset } = part
      if (timestamp === listOffsetsTimes.latest) {
        cursor.endOffset = offset
        if (cursor.stopAt === 'end') cursor.stopAt = offset
        if (cursor.start === 'latest') cursor.seek({ offset, epoch: epochWithin(part.leaderEpoch, leaderEpoch) })
      } else {
        cursor.seek(offset < 0 ? (cursor.endOffset as number) : offset)
        cursor.isAtEarliest = timestamp === listOffsetsTimes.earliest
      }
      return null
    }
  })
}

/** Asks the new leader whether its log has all that was fetched from earlier ones (KIP-320). */
export function checkEpochs(connection: Connection, all: readonly Asked[]): Promise<Apply> {
  const topics = byTopic(
    all,
    ({ cursor: { partition, fetched }, leaderEpoch }: Asked) => ({
      partition,
      currentLeaderEpoch: leaderEpoch,
      leaderEpoch: fetched.epoch,
    }),
    (topic, partitions) => ({ topic, partitions }),
  )
  return connection.request(requests.offsetForLeaderEpoch, { replicaId: -1, topics }).then(response => {
    const partOf = indexed(
      response.topics,
      one => [one.topic, one.partitions],
      one => one.partition,
    )
    return ({ cursor, leaderEpoch }) => {
      const part = partOf(cursor)
      if (part?.errorCode !== 0) return readError(cursor, part)
      const { endOffset: offset, leaderEpoch: epoch } = part
      if (offset < 0 || offset >= cursor.fetched.offset) cursor.checkedEpoch = leaderEpoch
      else cursor.setOutOfRange(`a new leader has lost the records from offset ${offset} on`, { offset, epoch })
      return null
    }
  })
}
