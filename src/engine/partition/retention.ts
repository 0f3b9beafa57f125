/**
 * Applies retention to one partition: computes how far the log start offset may advance by size and age, and advances
 * it. The policy itself is in `log/retention.ts`.
 */

import { canWait } from '../../base/faults.ts'
import type { Offset } from '../../base/ids.ts'
import { hasChecksum, keptForProducers } from '../../chain/segment.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { deletionTimeMs } from '../../io/clock.ts'
import { type RetainedSegment, type RetentionRules, retainedFrom } from '../../log/retention.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { RetentionEvent } from '../api/events.ts'
import { type DueSegment, mayBeHeld } from '../api/holds.ts'
import type { PartitionApi } from '../api/storage.ts'
import type { LegacySegmentTimestamps } from './legacy-timestamps.ts'
import type { SegmentRoller } from './rolls.ts'
import type { PartitionState } from './state.ts'

export class PartitionRetention {
  readonly #state: PartitionState
  readonly #times: LegacySegmentTimestamps

  constructor(state: PartitionState, times: LegacySegmentTimestamps) {
    this.#state = state
    this.#times = times
  }

  /** The leader's periodic check: rolls the open segment if it is old enough, then applies retention. Returns what was deleted. */
  async check(open: SegmentReplica, rolls: SegmentRoller, heldFrom: AskHolds): Promise<RetentionResult | null> {
    const { settings, clock, isRetentionPaused } = this.#state.deps
    const checked = settings()
    const rules = retentionRules(checked)
    const now = isRetentionPaused() ? Number.NEGATIVE_INFINITY : deletionTimeMs(clock)
    const expiring = rolls.rollIfOld(open, rules.retentionMs, now)
    // Wait for the roll, so that this check also deletes the expired records of the open segment.
    if (expiring !== null) await expiring
    // The rules and the holds must come from the same configs.
    if (settings() !== checked) return null
    try {
      const due = rules.retentionMs >= 0 && mayBeHeld(checked) ? this.#expired(rules, now) : []
      return await this.#retain(due.length > 0 ? { ...rules, heldFrom: await heldFrom(due) } : rules, now)
    } catch (error) {
      // Advancing the log start offset had an unknown outcome, or records could not be read. The next retention check
      // retries.
      if (!canWait(error)) throw error
      return null
    }
  }

  async deleteRecords(before: Offset, rolls: SegmentRoller): ReturnType<PartitionApi['deleteRecords']> {
    const state = this.#state
    const offset = before === -1 ? state.highWatermark : before
    if (offset > state.highWatermark) return { error: 'OFFSET_OUT_OF_RANGE', logStartOffset: state.logStartOffset }
    // Roll a fully deleted segment even if the log start offset does not move, because the roll of an earlier
    // DeleteRecords request may have timed out.
    const sealing = rolls.rollIfDeleted(offset)
    if (sealing !== null) await sealing
    if (offset > state.logStartOffset) await this.#advanceStart(offset)
    // Wait until the change is in the object store, or a restart from the store could bring the records back.
    if (state.record?.config.flush === 'store') await state.node.stored.wait(state.node.metadata.applied, storedMsMax)
    if (state.isClosed) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', logStartOffset: -1 as Offset }
    return { error: 'NONE', logStartOffset: state.logStartOffset }
  }

  /** Deletes segments that were sealed only after the log start offset had passed them, and so were left behind. */
  async dropPassed(): Promise<void> {
    const { record, node, id } = this.#state
    if (record === null) return
    const { chain, version, logStartOffset: offset } = record
    const oldest = chain.find(({ state }) => state !== 'deleting')
    if (oldest?.state !== 'sealed' || (oldest.end as Offset) > offset) return
    if (oldest === keptForProducers(record, node.metadata.nodes.size)) return
    await node.propose({ do: 'advanceStart', topicId: id.topicId, partition: id.index, version, offset })
  }

  async #retain(rules: RetentionRules, nowMs: number): Promise<RetentionResult | null> {
    const closed = this.#sealed()
    let start = this.#retainedFrom(rules, nowMs)
    while (start > this.#state.logStartOffset && (await this.#askForTimes(start, rules, nowMs))) {
      start = this.#retainedFrom(rules, nowMs)
    }
    const former = this.#state.logStartOffset
    if (start <= former) return null
    const isTooLarge = this.#retainedFrom({ ...rules, retentionMs: -1 }, nowMs) >= start
    await this.#advanceStart(start)
    if (this.#state.logStartOffset < start) return null
    return { ...amountBetween(closed, former, start), rule: isTooLarge ? 'retention.bytes' : 'retention.ms' }
  }

  #sealed(): RetainedSegment[] {
    const chain = this.#state.record?.chain ?? []
    const here = new Set(this.#state.log.replicas.map(({ id }) => id))
    return chain.flatMap((segment, i) => {
      const { id, base, end, bytes, state } = segment
      if (end === null || state === 'deleting') return []
      const sealedAtMs = chain[i + 1]?.createdAtMs ?? this.#state.deps.clock.nowMs()
      // Release 0.1.0 may have recorded a maximum timestamp that is too low. If this node has no replica to scan,
      // assume the latest possible timestamp: the segment's seal time.
      const isCertain = hasChecksum(segment) || here.has(id)
      const maxTimestamp = isCertain ? this.#times.maxTimestampOf(segment) : sealedAtMs
      const arrivalMs = this.#state.deps.clock.calendar?.arrivalMs(this.#state.id, end - 1)
      return [{ base, end, bytes, maxTimestamp: arrivalMs ?? maxTimestamp, sealedAtMs }]
    })
  }

  /** The segments that retention would delete. Timestamps may be old, so a segment is never due before its seal. */
  #expired(rules: RetentionRules, nowMs: number): DueSegment[] {
    const start = this.#retainedFrom(rules, nowMs)
    return this.#sealed()
      .filter(({ end }) => end > this.#state.logStartOffset && end <= start)
      .map(({ end, bytes, maxTimestamp, sealedAtMs }) => {
        const expiresMs = (maxTimestamp >= 0 ? maxTimestamp : sealedAtMs) + rules.retentionMs
        return { end, bytes, sinceMs: Math.max(expiresMs, sealedAtMs) }
      })
  }

  #retainedFrom(rules: RetentionRules, nowMs: number): Offset {
    const { open, highWatermark, logStartOffset } = this.#state
    // Bytes that can still be lost must not make older segments expire. A sealed replica counts among the others.
    const openBytes = open?.end === null ? open.lastingBytes(highWatermark) : 0
    return retainedFrom(this.#sealed(), openBytes, logStartOffset, rules, nowMs)
  }

  /**
   * Before segments below `start` are deleted by age, scans the first one whose records may be newer than its stated
   * maximum timestamp. A segment that was sealed more than `retention.ms` ago needs no scan. Returns whether a segment
   * was scanned.
   */
  async #askForTimes(start: Offset, { retentionMs, retentionBytes }: RetentionRules, nowMs: number): Promise<boolean> {
    const tooLarge = this.#retainedFrom({ retentionMs: -1, retentionBytes }, nowMs)
    for (const segment of this.#state.log.replicas) {
      if (this.#state.isClosed || segment.end === null || segment.end > start) return false
      const isSealedLongAgo = nowMs - this.#times.sealedAtMs(segment) > retentionMs
      if (segment.end <= tooLarge || isSealedLongAgo || segment.isDropped) continue
      if (await segment.holding(() => this.#times.settle(segment))) return true
    }
    return false
  }

  /**
   * Advances the log start offset. Every node then deletes its replicas of the segments that are entirely below that
   * offset.
   */
  async #advanceStart(offset: Offset): Promise<void> {
    while (!this.#state.isClosed) {
      const record = this.#state.record
      if (record === null || record.logStartOffset >= offset) return
      const at = { topicId: this.#state.id.topicId, partition: this.#state.id.index, version: record.version }
      const outcome = await this.#state.node.propose({ do: 'advanceStart', ...at, offset })
      if (outcome.ok || outcome.error !== 'STALE') return
    }
  }
}

type AskHolds = (due: readonly DueSegment[]) => Promise<number>

const storedMsMax = 10_000

const noLimits: RetentionRules = { retentionMs: -1, retentionBytes: -1 }

/** Size and age limits apply only if `cleanup.policy` includes `delete`. */
export function retentionRules(settings: TopicSettings): RetentionRules {
  return settings.deletesOld ? settings : noLimits
}

export type RetentionResult = Omit<RetentionEvent, 'event' | 'topic' | 'partition'>

interface ClosedSegment {
  readonly end: Offset | null
  readonly bytes: number
}

/** The amount of data deleted by moving the log start offset from `former` to `start`. */
function amountBetween(closed: readonly ClosedSegment[], former: Offset, start: Offset): Omit<RetentionResult, 'rule'> {
  const gone = closed.filter(({ end }) => end !== null && end > former && end <= start)
  const bytes = gone.reduce((sum, segment) => sum + segment.bytes, 0)
  return { segments: gone.length, records: start - former, bytes, start }
}
