/** How services keep retention by time and compaction away from the records that they still need (decisions 81 and 134). */
import type { TopicId } from '../../base/ids.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { PartitionApi } from './partition-api.ts'

/** A segment that is due for deletion or compaction, and the time at which it became due. */
export interface DueSegment {
  readonly end: number
  readonly sinceMs: number
  /** Only retention gives it. */
  readonly bytes?: number
}

/** Returns the lowest offset that must stay, or 0 if that is not known. `due` is in order of offset. */
export type HeldFrom = (partition: PartitionApi, due: readonly DueSegment[]) => number | Promise<number>

export type HeldTopic = Readonly<{ id: TopicId; name: string; version: number; settings: TopicSettings }>

export type Hold = (topic: HeldTopic) => Promise<HeldFrom>

/** The holds by service name. A hold remains after its service has stopped, because the engine stops later. */
export type HoldList = Map<string, Hold>

export type Holds = Readonly<Record<'retention' | 'compaction', HoldList>>

export const mayBeHeld = ({ keptFor, queueHolds, table }: TopicSettings): boolean =>
  keptFor.length > 0 || queueHolds.jobs !== 'never' || queueHolds.letters || table !== null

/** Asks each hold at most once, at the first call. An engine without a broker has no holds, and keeps everything. */
export function heldBy(holds: HoldList, topic: HeldTopic): (...asked: Parameters<HeldFrom>) => Promise<number> {
  let asking: Promise<HeldFrom[]> | undefined
  return async (...asked) => {
    asking ??= Promise.all(Array.from(holds.values(), hold => hold(topic)))
    const offsets = await Promise.all((await asking).map(heldFrom => heldFrom(...asked)))
    return offsets.length === 0 ? 0 : Math.min(...offsets)
  }
}
