/**
 * The request behind `tidelog cluster give-up`. It lists records whose replicas or objects are all lost or corrupt, and
 * drops them from the log if the operator accepts the loss. Any node serves it. Such records are never dropped
 * automatically: until the operator gives them up, reads of them fail and the cluster is unhealthy.
 */

import { TidelogError } from '../../base/errors.ts'
import { canWait, isUndecided } from '../../base/faults.ts'
import type { Command } from '../../cluster/commands.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { UnreadableRange } from '../../cluster/redundancy.ts'
import type { CorruptSegment, LostObjects } from '../../engine/api/services.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { isLostRange } from '../../engine/health/missing-replicas.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { clusterAdvice } from '../access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { internalHandler } from '../request/handler.ts'
import { giveUpApi } from './messages.ts'

/** Maximum number of segments per metadata command, and of commands in flight. */
const segmentsMax = 10_000
const proposalsMax = 64

interface Lost {
  readonly topic: string
  readonly partition: PartitionApi
  readonly range: Pick<UnreadableRange, 'base' | 'end' | 'bytes' | 'segments'>
  readonly isCorrupt: boolean
  isGivenUp: boolean
}

const refused = (error: KafkaErrorName, message: string | null) => failureOf(giveUpApi, error, message)

export const giveUpHandler = internalHandler(
  giveUpApi,
  async ({ topic: name, partition: index, acceptsLoss }, context) => {
    const { access, storage } = context.deps
    if (!access.check(context.principal, accessRules.updateFeatures, clusterResource)) {
      return refused(
        'CLUSTER_AUTHORIZATION_FAILED',
        clusterAdvice(access, context.principal, 'this needs the ALTER operation on the cluster'),
      )
    }
    if (!(await storage.catchUp()))
      return refused('REQUEST_TIMED_OUT', 'this node cannot reach a majority of the cluster')
    const topics = name === null ? storage.topics() : [storage.topicByName(name) ?? []].flat()
    if (name !== null && index >= (topics[0]?.partitions.length ?? -1)) {
      const what = topics.length === 0 ? `topic '${name}'` : `partition ${index} of topic '${name}'`
      return refused('UNKNOWN_TOPIC_OR_PARTITION', `there is no ${what}`)
    }
    const lost = lostIn(topics, index)
    const { corruption, nodeProblems } = await storage.health.askNodes()
    lost.push(...corruptIn(topics, index, corruption.segments))
    // Giving up a corrupt segment also drops its valid records, so the operator must name its partition.
    const due = lost.filter(({ isCorrupt }) => !isCorrupt || (name !== null && index >= 0))
    const whyNotReplicas = acceptsLoss ? await giveUp(due, context) : null
    const partitions = topics.flatMap(topic => topic.partitions.filter(one => index < 0 || one.index === index))
    // Only the controller notices that the store has a newer state of the cluster.
    const isStopped = nodeProblems.some(({ code }) => code === 'STORE_STOPPED')
    const inStore = await lostInStore(partitions, { acceptsLoss, isStopped }, context)
    const why = whyNotReplicas ?? inStore.why
    const ranges = lost.map(one => ({
      ...offsetsOf(one),
      end: one.range.end ?? -1,
      isCorrupt: one.isCorrupt,
      isGivenUp: one.isGivenUp,
    }))
    return { ...refused(why === null ? 'NONE' : 'INVALID_REQUEST', why), ranges: [...ranges, ...inStore.ranges] }
  },
)

/** Lists the segments whose objects are lost, and gives them up if the loss is accepted. `why` is the first failure. */
async function lostInStore(
  partitions: readonly PartitionApi[],
  { acceptsLoss, isStopped }: { readonly acceptsLoss: boolean; readonly isStopped: boolean },
  context: RequestContext,
) {
  const offsetsIn = ({ topic, partition, base: start, end, bytes }: LostObjects) => ({
    topic,
    partition: partition.index,
    start,
    end,
    bytes,
  })
  let lost: readonly LostObjects[] = []
  let givenUp = 0
  let why: string | null = null
  try {
    lost = (await context.deps.storage.tiering?.lostObjects(partitions, isStopped)) ?? []
    for (const one of acceptsLoss ? lost : []) {
      await one.giveUp()
      givenUp++
      audit(context, { event: 'lost records given up', ...offsetsIn(one) })
    }
  } catch (error) {
    if (!canWait(error)) throw error
    why = `missing objects could not be ${lost.length === 0 ? 'listed' : 'given up'}: ${(error as Error).message}`
  }
  const ranges = lost.map((one, i) => ({
    ...offsetsIn(one),
    isCorrupt: false,
    isCompacted: one.isCompacted,
    isGivenUp: i < givenUp,
  }))
  return { ranges, why }
}

function lostIn(topics: readonly Topic[], index: number): Lost[] {
  return topics.flatMap(({ name: topic, partitions }) =>
    partitions
      .filter(partition => index < 0 || partition.index === index)
      .flatMap(partition =>
        partition.redundancy.unreadable
          .filter(isLostRange)
          .map(range => ({ topic, partition, range, isCorrupt: false, isGivenUp: false })),
      ),
  )
}

/** Returns the corrupt segments with unreadable records, except those that are already listed as lost. */
function corruptIn(topics: readonly Topic[], index: number, corrupt: readonly CorruptSegment[]): Lost[] {
  const named = new Map(topics.map(topic => [topic.name, topic]))
  return corrupt.flatMap(({ topic, partition: at, segment: { id, base, end, bytes }, unreadable }) => {
    const partition = named.get(topic)?.partitions[at]
    if (partition === undefined || unreadable === null || (index >= 0 && at !== index)) return []
    if (partition.redundancy.unreadable.some(range => isLostRange(range) && range.segments.includes(id))) return []
    return [{ topic, partition, range: { base, end, bytes, segments: [id] }, isCorrupt: true, isGivenUp: false }]
  })
}

function offsetsOf({ topic, partition, range: { base, end, bytes } }: Lost) {
  return { topic, partition: partition.index, start: base, end, bytes }
}

/**
 * Drops the lost offset ranges that are in sealed segments. Returns null on success, or the reason for the first
 * failure.
 */
async function giveUp(lost: readonly Lost[], context: RequestContext): Promise<string | null> {
  const { metadata } = context.deps.storage
  const sealed = lost.filter(({ range }) => range.end !== null)
  for (let from = 0; from < sealed.length; from += proposalsMax) {
    const outcomes = sealed.slice(from, from + proposalsMax).map(async one => {
      const why = await giveUpRange(one, command => metadata.propose(command))
      one.isGivenUp = why === null
      if (why === null) audit(context, { event: 'lost records given up', ...offsetsOf(one) })
      return why
    })
    const why = (await Promise.all(outcomes)).find(one => one !== null)
    if (why !== undefined) return why
  }
  return null
}

async function giveUpRange(
  { partition: { topicId, index }, range, isCorrupt }: Lost,
  propose: (command: Command) => Promise<Outcome>,
): Promise<string | null> {
  try {
    for (let from = 0; from < range.segments.length; from += segmentsMax) {
      const segments = range.segments.slice(from, from + segmentsMax)
      const outcome = await propose({
        do: 'giveUpSegments',
        topicId,
        partition: index,
        segments,
        areCorrupt: isCorrupt,
      })
      if (outcome.ok) continue
      return outcome.error === 'FEATURE' ? `${outcome.message}: upgrade it first` : outcome.message
    }
    return null
  } catch (error) {
    if (error instanceof TidelogError && isUndecided(error)) return `${error.message}; ask again`
    throw error
  }
}
