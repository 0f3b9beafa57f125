/**
 * CopyOffsets: moves groups to the offsets that they have at the source. The coordinator compares and commits, one
 * request of a group at a time, so neither a second copier nor a late request moves an offset back by accident: a
 * rewind must name the offset that it replaces, and a link must have written that.
 */

import type { Offset } from '../../base/ids.ts'
import { accessRules, topicRules } from '../../broker/access/api-permissions.ts'
import { audit } from '../../broker/request/audit.ts'
import { type BrokerDeps, peerConnection, type RequestContext } from '../../broker/request/context.ts'
import { type Handler, handler } from '../../broker/request/handler.ts'
import { isRefused } from '../../coordinator/groups/model/membership.ts'
import { type ShareGroup, shareKind } from '../../coordinator/groups/share/share-group.ts'
import { atNodes } from '../../engine/api/at-nodes.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { copyOffsetsApi, failure } from './messages.ts'

type Asked = Body<typeof copyOffsetsApi.request>['groups'][number]
type Result = Draft<typeof copyOffsetsApi.response>['groups'][number]
type SourceOffset = Asked['offsets'][number] & { readonly topic: string }

/** The group's offset in this cluster. */
interface Own {
  readonly offset: number
  readonly isCopied: boolean
  /** True if it is to be committed again, even if the offset is the same. */
  readonly isOutdated?: boolean
}

const responseMsMax = 10_000
/** An offset that stays the same is renewed, or it could expire between a promotion and the start of its consumers. */
const renewalMs = 86_400_000

export function copyOffsetsHandler(): Handler {
  const underWay = new Set<string>()
  const alone = async (asked: Asked, deps: BrokerDeps): Promise<Result> => {
    if (underWay.has(asked.groupId)) return failure('COORDINATOR_LOAD_IN_PROGRESS', 'another copier is at work')
    underWay.add(asked.groupId)
    try {
      return await advance(asked, deps)
    } finally {
      underWay.delete(asked.groupId)
    }
  }
  return handler({
    api: copyOffsetsApi,
    async handle({ groups }, context) {
      const { deps, connection } = context
      const { storage, forwarder } = deps
      // A stale node would change the offsets of a topic that has been promoted.
      if (!(await storage.catchUp())) return { groups: groups.map(() => failure('COORDINATOR_NOT_AVAILABLE')) }
      const denials = new Map(groups.map(asked => [asked, denialOf(asked, context)]))
      const results = await atNodes<Asked, Result>(groups, {
        self: storage.nodeId,
        nodeOf(asked) {
          // Without a coordinator, this node creates the offsets topic or refuses.
          const coordinator = deps.groups.coordinatorOf(asked.groupId)
          const isHere = connection === peerConnection || coordinator < 0 || denials.get(asked) !== null
          return isHere ? storage.nodeId : coordinator
        },
        here: async asked => denials.get(asked) ?? alone(asked, deps),
        there: async (nodeId, some) =>
          (await forwarder.askNode(nodeId, copyOffsetsApi, { groups: some }, responseMsMax))?.groups,
        unreachable: failure('COORDINATOR_NOT_AVAILABLE'),
      })
      if (results.some(({ errorCode = 0 }) => errorCode === 0)) audit(context, { event: 'offsets copied' })
      return { groups: results }
    },
    failed: ({ groups }, error) => ({ groups: groups.map(() => failure(error)) }),
  })
}

function denialOf(
  { groupId, offsets }: Asked,
  { deps: { access, storage }, principal }: RequestContext,
): Result | null {
  const rule = accessRules.offsetCommit
  if (!access.check(principal, rule, groupId)) return failure(rule.refusal, 'this needs READ on the group')
  for (const { topicId } of offsets) {
    const name = storage.topicById(topicId)?.name
    if (name === undefined) return failure('UNKNOWN_TOPIC_ID')
    if (!access.check(principal, topicRules.read, name))
      return failure(topicRules.read.refusal, 'this needs READ on the topics of the group')
  }
  return null
}

async function advance({ groupId, isShare, offsets }: Asked, deps: BrokerDeps): Promise<Result> {
  const found = await deps.groups.find(groupId)
  if (found !== 'NONE') return failure(found)
  const linked = offsets.flatMap((one): SourceOffset[] => {
    const topic = deps.storage.topicById(one.topicId)
    const isWanted = topic?.settings.link?.state === 'linked' && one.partition in topic.partitions && one.offset >= 0
    return isWanted ? [{ ...one, topic: topic.name }] : []
  })
  return isShare ? advanceQueues(groupId, linked, deps) : commit(groupId, linked, deps)
}

async function commit(
  groupId: string,
  wanted: readonly SourceOffset[],
  { groups, clock }: BrokerDeps,
): Promise<Result> {
  const own = await groups.fetchOffsets({ groupId, memberId: null, memberEpoch: -1, partitions: wanted })
  if (own.error !== 'NONE') return failure(own.error)
  const { changed, ...kept } = compare(wanted, (one, i) => {
    const { offset = -1, metadata, copiedMs } = own.partitions[i] ?? {}
    if (copiedMs === undefined) return { offset, isCopied: false }
    return { offset, isCopied: true, isOutdated: metadata !== one.metadata || clock.nowMs() - copiedMs > renewalMs }
  })
  if (changed.length === 0) return kept
  // Java's consumer ignores metadata that is older than a committed leader epoch, so the source's would stall it.
  const offsets = changed.map(one => ({ ...one, leaderEpoch: -1, isCopied: true }))
  const outsider = { generation: -1, memberId: '', instanceId: null, retentionMs: -1 }
  const { errors } = await groups.commit({ groupId, ...outsider, offsets })
  const error: KafkaErrorName = errors.find(one => one !== 'NONE') ?? 'NONE'
  return { ...failure(error === 'UNKNOWN_MEMBER_ID' ? 'NON_EMPTY_GROUP' : error), ...kept }
}

async function advanceQueues(groupId: string, wanted: readonly SourceOffset[], deps: BrokerDeps): Promise<Result> {
  const compareWith = (group: ShareGroup | null) => {
    const queues = new Map(Array.from(group?.queues.states() ?? [], one => [`${one.topicId} ${one.partition}`, one]))
    return compare(wanted, ({ topicId, partition }) => {
      const queue = queues.get(`${topicId} ${partition}`)
      if (queue === undefined) return { offset: -1, isCopied: false }
      // A queue counts as copied until it delivers a job.
      return { offset: queue.start, isCopied: queue.frontier === queue.restarts.at(-1)?.start }
    })
  }
  const read = await deps.groups.read(shareKind, groupId, compareWith)
  const { changed, ...kept } = isRefused(read) ? compareWith(null) : read
  if (changed.length === 0) return kept
  const outcome = await deps.queueStorage.local.reset(groupId, true, group =>
    compareWith(group).changed.map(({ topicId, partition, offset }) => ({
      topicId,
      partition,
      start: offset as Offset,
    })),
  )
  if (isRefused(outcome)) return failure(outcome.error, outcome.message)
  await deps.queueStorage.tellLeaders(groupId, outcome.fenced)
  return kept
}

function compare(wanted: readonly SourceOffset[], ownOf: (one: SourceOffset, i: number) => Own) {
  const changed: SourceOffset[] = []
  const higher: SourceOffset[] = []
  let isAhead = false
  for (const [i, one] of wanted.entries()) {
    const { offset, isCopied, isOutdated = false } = ownOf(one, i)
    if (one.offset < offset) {
      if (isCopied && one.replaces === offset) changed.push(one)
      else isAhead = true
      if (isCopied) higher.push({ ...one, offset })
    } else if (one.offset > offset || isOutdated) changed.push(one)
  }
  return { changed, higher, isAhead }
}
