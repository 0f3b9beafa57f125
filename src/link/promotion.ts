/**
 * The steps of `tidelog link promote`. Nothing can fence the clients of another cluster, so a planned promotion checks
 * instead that they have stopped: before it begins, and again when it is done.
 */
import { forEachConcurrently } from '../base/concurrently.ts'
import { type Clock, sleep } from '../io/clock.ts'
import { retrying } from '../io/waits.ts'
import { type LinkStatus, promoteTopicApi } from '../services/links/messages.ts'
import { countQueuesApi, groupsPerRequestMax } from '../services/queues/messages.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../wire/messages/list-offsets.ts'
import type { Copier } from './copier.ts'
import type { GroupRound } from './group-copier.ts'
import { slices } from './linked-topics.ts'
import type { PartitionCopy } from './partition-copy.ts'
import { sourceOffsets } from './partition-offsets.ts'
import { errorText, LinkError, messageOf, OtherClusterError, type RemoteCluster } from './remote-cluster.ts'
import { describeLinks } from './target-links.ts'

export interface Waiting {
  readonly clock: Clock
  /** The limit on each step. */
  readonly timeoutMs: number
  /** Says which clients of the source keep the promotion waiting: once for producers, and once for each group. */
  onWait?(why: string): void
}

/** The promotion cannot go on. `errorCode` is set if the target has refused it. */
export class PromotionError extends Error {
  errorCode = 0
}

/** A source that the copies equal. */
export interface CaughtUp extends GroupRound {
  readonly ends: ReadonlyMap<PartitionCopy, number>
}

/** How long the source must stay unchanged. */
const quietMs = 2000
const retryMs = 300
const topicsAtOnce = 8
const noLastBatch =
  'the source returns no batch there. If compaction has removed its last batches, let a producer write a record to that partition'
const noSourceTopic =
  "the source lists no topic that matches; check --from and its user's ACLs, or, if the source has deleted the topics, promote their copies with --now"

/** Copies until the source stays unchanged, and its groups have no members. It promotes nothing. */
export async function catchUp(copier: Copier, waiting: Waiting): Promise<CaughtUp> {
  const ends = new Map<PartitionCopy, number>()
  const told = new Set<string>()
  let changed: string | null = null
  return retryStep(waiting, async () => {
    try {
      const first = await checkSource(copier, ends)
      const others = [...(await copier.groups.leftOut()), ...(await copier.groups.behind())]
      if (first.ends.size === 0) return { ...first, remarks: others }
      await sleep(waiting.clock, quietMs)
      const second = await checkSource(copier, ends)
      const moved = [...second.ends].find(([partition, end]) => first.ends.get(partition) !== end)
      if (moved !== undefined) throw new StillWritten(moved[0])
      const offsetsIn = ({ groups }: GroupRound) => groups.map(one => `${one.groupId} ${JSON.stringify(one.offsets)}`)
      const before = new Set(offsetsIn(first))
      const busy = second.groups[offsetsIn(second).findIndex(text => !before.has(text))]
      if (busy !== undefined)
        throw new StillUsed(`group ${busy.groupId} still commits at the source; stop its consumers`)
      return { ...second, remarks: [...second.remarks, ...others] }
    } catch (error) {
      if (error instanceof StillUsed) {
        const kind = error instanceof StillWritten ? 'producers' : error.message
        if (!told.has(kind)) waiting.onWait?.(error.message)
        told.add(kind)
      }
      // A producer is the likely reason why the copy is behind, even if the last attempt did not see it write.
      if (error instanceof StillWritten) changed = error.message
      throw error instanceof Behind && changed !== null ? new LinkError(changed) : error
    }
  })
}

class Behind extends LinkError {}

/** A client of the source has not stopped. */
class StillUsed extends LinkError {}

class StillWritten extends StillUsed {
  constructor({ name }: PartitionCopy) {
    super(`${name} still gets records at the source; stop its producers`)
  }
}

/** `seen` has the source's ends at the previous check, and is updated. */
async function checkSource(copier: Copier, seen: Map<PartitionCopy, number>): Promise<CaughtUp> {
  await copier.refresh(true)
  const topics = [...copier.topics.byName.values()]
  if (topics.length === 0) throw new PromotionError(noSourceTopic)
  for (const { name, state, reason } of topics) {
    if (state === 'refused') throw new PromotionError(`${name}: ${reason}`)
    if (state === 'waiting') throw new LinkError(`${name}: ${reason}`)
  }
  const partitions = copier.topics.copying.flatMap(topic => topic.partitions)
  const stopped = partitions.find(one => one.stopped !== null)
  if (stopped !== undefined) throw new PromotionError(`${stopped.name} has stopped: ${stopped.stopped}`)
  const led = partitions.filter(({ sourceLeader }) => sourceLeader >= 0)
  const ends = await sourceOffsets(copier.source, led, listOffsetsTimes.latest)
  const written = [...ends].find(([one, end]) => end > (seen.get(one) ?? end))
  for (const [one, end] of ends) seen.set(one, end)
  if (written !== undefined) throw new StillWritten(written[0])
  const behind = partitions.find(one => !one.isConfirmed || one.end !== ends.get(one))
  if (behind !== undefined) {
    const how = `the copy ends at offset ${behind.end}, and the source at ${ends.get(behind) ?? 'an unknown offset'}`
    const advice = behind.isUnserved && behind.topic.isCompacted ? `; ${noLastBatch}` : ''
    throw new Behind(`${behind.name} is not copied yet: ${behind.trouble ?? how + advice}`)
  }
  const round = await copier.groups.copy(true)
  if (!round.isComplete) throw new LinkError('the offsets of some partitions are not copied yet')
  if (round.problems.length > 0) throw new LinkError(round.problems[0])
  const active = round.groups.find(({ isActive }) => isActive)
  if (active !== undefined) throw new StillUsed(`group ${active.groupId} still has members at the source; stop them`)
  await checkLocks(copier, round)
  const huge = new Set(partitions.flatMap(one => (one.hasHugeTimestamp ? one.topic.name : [])))
  const advice = 'this cluster refuses such records, so its producers must send milliseconds'
  const remarks = Array.from(huge, name => `${name} has timestamps beyond 2^53 in its newest records; ${advice}`)
  return { ...round, remarks: [...round.remarks, ...remarks], ends }
}

/** The workers of tidelog's queues are not members of their group. Only their locks show that they are at work. */
async function checkLocks({ source, topics }: Copier, { groups }: GroupRound): Promise<void> {
  if (!topics.isSourceTidelog) return
  const queues = groups.flatMap(({ groupId, isShare }) => (isShare ? groupId : []))
  for (const groupIds of slices(queues, groupsPerRequestMax)) {
    const response = await source.ask(null, countQueuesApi, { groupIds })
    for (const { groupId, errorCode, partitions } of response.groups) {
      const unknown = (why: string | null) =>
        new LinkError(`the source does not count the locked jobs of group ${groupId}: ${why}`)
      if (errorCode !== 0) throw unknown(errorText({ errorCode }))
      for (const { topic, problem, counts } of partitions) {
        if (topics.byName.get(topic)?.state !== 'copying') continue
        if (counts === null) throw unknown(problem)
        if (counts.locked === 0) continue
        const advice = 'stop its workers, and let their locks end'
        throw new StillUsed(`group ${groupId} still has locked jobs of ${topic} at the source; ${advice}`)
      }
    }
  }
}

/** One sentence for each partition that got records at the source after `catchUp`. */
export async function lateRecords({ source }: Copier, { ends }: CaughtUp): Promise<string[]> {
  const now = await sourceOffsets(source, [...ends.keys()], listOffsetsTimes.latest)
  return [...ends].flatMap(([partition, before]) => {
    const end = now.get(partition)
    if (end === undefined) throw new LinkError(`the source does not return the end of ${partition.name}`)
    return end === before
      ? []
      : `${partition.name} got offsets ${before} to ${end - 1} at the source during the promotion`
  })
}

/** Promotes topics, or finishes their promotion. Resolves when every broker that responds accepts their producers. */
export async function promote(
  target: RemoteCluster,
  names: readonly string[],
  waiting: Waiting,
): Promise<readonly LinkStatus[]> {
  await forEachConcurrently(topicsAtOnce, names, name =>
    retryStep(waiting, async () => {
      const response = await target.ask(null, promoteTopicApi, { name })
      const { errorCode } = response
      if (errorCode === 0) return
      const why = `${name}: ${errorText(response)}`
      if (errorCode !== kafkaErrors.REQUEST_TIMED_OUT) throw Object.assign(new PromotionError(why), { errorCode })
      target.rotate()
      throw new LinkError(why)
    }),
  )
  const described = await retryStep(waiting, async () => {
    await target.metadata([])
    return describeLinks(target, names)
  })
  await Promise.all(target.nodeIds.map(nodeId => describeLinks(target, [], nodeId).catch(messageOf)))
  return described
}

/** Repeats `attempt` while it fails with a `LinkError`. After the timeout, that error ends the promotion. */
export function retryStep<T>({ clock, timeoutMs }: Waiting, attempt: () => Promise<T>): Promise<T> {
  const untilMs = clock.monotonicMs() + timeoutMs
  const mayRetry = (error: unknown) =>
    error instanceof LinkError && !(error instanceof OtherClusterError) && clock.monotonicMs() < untilMs
  return retrying(clock, { gapMs: retryMs, mayRetry }, attempt).catch(error => {
    throw new PromotionError(messageOf(error))
  })
}
