/**
 * The faults of a rerun that meet consumers. For a redelivery or a rebalance, consumers get the records up to a chosen one,
 * and nothing more until its reader has rejoined. Otherwise the test would end before the damage shows. A backlog is
 * delivered just before a heartbeat, because only a heartbeat can bring the rebalance.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import type { Offset } from '../../base/ids.ts'
import { emptyRope, type Rope, ropeFrom } from '../../base/rope.ts'
import { bodyOf, type Call, type Verdict, wrap } from '../../broker/request/intercept.ts'
import type { DescribedGroup } from '../../coordinator/groups/model/requests.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import { batchesIn } from '../../wire/batches-in-chunks.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { consumerAssignment } from '../../wire/groups/consumer-protocol.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { controlBit, logAppendTimeBit, transactionalBit } from '../../wire/record-batch.ts'
import { orThrow } from '../failure.ts'
import { closingOf } from '../gate.ts'
import { type BrokerParts, principal } from '../parts.ts'
import type { FaultPlan } from './fault-plan.ts'
import { canShare, SecondMember } from './second-member.ts'

/** A late partition waits until another has delivered records, or for this long. */
const lateMsMax = 2000
/** Ends a fault whose consumers send no heartbeat, or do not return. */
const holdMsMax = 15_000
/** The time for a consumer to handle records, since it has asked for more. */
const handlingMs = 200
/** A consumer that asks for no more, because it has paused, loses its partitions after this time. */
const pausedMs = 5000
/** Keeps a consumer from fetching without a pause while its records are withheld. */
const emptyFetchMs = 25
/** Records of one fetch that are offered as the places of faults. */
const offersMax = 100
/** A backlog needs a record in the handler, one behind it, and one that is withheld. */
const backlogMin = 3
/** How long a test may take to write the records of a backlog. */
const backlogMsMax = 2000
/** How long before the expected heartbeat a backlog is delivered. */
const leadMs = 60
/** The least time for the application to take a backlog from its client. */
const takeMs = 100
const membersMax = 1000

type Member = DescribedGroup['members'][number]

interface Reader extends Member {
  readonly group: DescribedGroup
  /** `revoked`: it was told to give up its partitions. `sharing`: a second member is waiting for some of them. */
  stage: 'reading' | 'revoked' | 'sharing' | 'returned'
}

interface Hold {
  readonly kind: 'late-partition' | 'redelivery' | 'rebalance' | 'backlog-rebalance' | 'second-member'
  readonly topic: Topic
  readonly partition: number
  /** The last record that the consumer gets. -1 for a late partition, and for a backlog that is not delivered yet. */
  offset: number
  readonly readers: readonly Reader[]
  beganMs: number
  /** When the consumer has handled the chosen record, or the records that overtake a late partition. */
  handledMs: number
  /** The connections that have got those records. */
  readonly served: WeakSet<AbortSignal>
}

export class ReadFaults {
  readonly #plan: FaultPlan
  readonly #parts: BrokerParts
  /** By member id, the time of the latest heartbeat, and when the next is due. */
  readonly #heartbeats = new BoundedMap<string, { readonly atMs: number; readonly nextMs: number }>(membersMax)
  /** By partition, the first offsets that consumers have fetched. */
  readonly #fetched = new BoundedMap<string, Set<number>>(membersMax)
  readonly #secondMembers: SecondMember[] = []
  #begun: Hold | null = null

  constructor(plan: FaultPlan, parts: BrokerParts) {
    this.#plan = plan
    this.#parts = parts
  }

  async end(): Promise<void> {
    this.#begun = null
    await Promise.all(this.#secondMembers.map(member => member.leave()))
  }

  get #hold(): Hold | null {
    if (this.#begun === null) return null
    const { kind, beganMs, handledMs, readers } = this.#begun
    const nowMs = nodeClock.monotonicMs()
    const hasReturned = nowMs > beganMs + holdMsMax || readers.every(one => one.stage === 'returned')
    const isOver = kind === 'late-partition' ? nowMs > handledMs : hasReturned
    return isOver ? null : this.#begun
  }

  meet(call: Call): Verdict | null {
    if (call.api === apis.fetch) return this.#fetch(call)
    if (call.api === apis.offsetCommit || call.api === apis.txnOffsetCommit) this.#plan.noteCommit()
    const hold = this.#hold
    const { groupId, memberId } = call.body as { groupId?: string; memberId?: string }
    if (call.api === apis.heartbeat || call.api === apis.consumerGroupHeartbeat) this.#noteHeartbeat(memberId as string)
    const inGroup = hold?.readers.filter(reader => reader.group.groupId === groupId) ?? []
    if (call.api === apis.syncGroup) for (const one of inGroup) if (one.stage === 'revoked') one.stage = 'returned'
    const reader = inGroup.find(one => one.memberId === memberId)
    if (hold === null || reader === undefined) return null
    if (reader.stage === 'revoked')
      return call.api === apis.consumerGroupHeartbeat ? this.#reassign(call, hold, reader) : null
    if (reader.stage !== 'reading' || !isTrigger(call, hold)) return null
    reader.stage = 'revoked'
    const record = `the record at ${this.#plan.describe(hold.topic.name, hold.partition, hold.offset)}`
    if (hold.kind === 'second-member') {
      this.#plan.sentence = `A second member joined the group ${groupId} to take partitions for a second, after the consumer had received ${record}.`
      reader.stage = 'sharing'
      return wrap(call.api, async handle => {
        const second = await this.#addMember(reader)
        second.assigned.then(() => Object.assign(reader, { stage: 'returned' }))
        return handle()
      })
    }
    if (hold.kind === 'backlog-rebalance') {
      this.#plan.sentence = `The group ${groupId} rebalanced just after its consumer had fetched a backlog, up to ${record}.`
      const taken = sleep(nodeClock, hold.beganMs + takeMs - nodeClock.monotonicMs())
      if (call.api !== apis.heartbeat)
        return wrap(apis.consumerGroupHeartbeat, async handle => {
          await taken
          return { ...(await handle()), assignment: { topicPartitions: [] } }
        })
      return wrap(apis.heartbeat, async () => {
        await taken
        // The rebalance is real, so the group removes a consumer that works on its backlog beyond the rebalance timeout.
        await (await this.#addMember(reader)).leave()
        return { errorCode: kafkaErrors.REBALANCE_IN_PROGRESS }
      })
    }
    if (hold.kind === 'rebalance') {
      this.#plan.sentence = `The group ${groupId} rebalanced after its consumer had received ${record}.`
      return call.api === apis.heartbeat
        ? { do: 'answer', error: 'REBALANCE_IN_PROGRESS' }
        : this.#reassign(call, hold, reader, true)
    }
    this.#plan.sentence = `A consumer lost its place in the group ${groupId} after it had received ${record}, and got its uncommitted records again.`
    return wrap(call.api, async handle => {
      const members = [{ memberId: reader.memberId, instanceId: reader.instanceId, reason: null }]
      await this.#parts.server.broker.groups.leave({ groupId: reader.group.groupId, members })
      return handle()
    })
  }

  #noteHeartbeat(memberId: string): void {
    const atMs = nodeClock.monotonicMs()
    const formerMs = this.#heartbeats.get(memberId)?.atMs ?? Number.NEGATIVE_INFINITY
    this.#heartbeats.set(memberId, { atMs, nextMs: atMs + (atMs - formerMs) })
  }

  async #addMember(beside: Reader): Promise<SecondMember> {
    const member = new SecondMember(this.#parts, beside.group, beside)
    this.#secondMembers.push(member)
    await member.join()
    return member
  }

  /** In the protocol of KIP-848, a rebalance takes a member's partitions and gives them back when it has released them. */
  #reassign(call: Call, hold: Hold, reader: Reader, isFirst = false): Verdict {
    const owned = bodyOf(call, apis.consumerGroupHeartbeat)?.topicPartitions
    return wrap(apis.consumerGroupHeartbeat, async handle => {
      const response = await handle()
      if (hold.kind === 'redelivery' || response.errorCode) {
        if (response.assignment?.topicPartitions?.length) reader.stage = 'returned'
        return response
      }
      if (isFirst || owned?.length !== 0) return { ...response, assignment: isFirst ? { topicPartitions: [] } : null }
      reader.stage = 'returned'
      const { groups } = this.#parts.server.broker
      const member = (await groups.view(reader.group.groupId)).members.find(one => one.memberId === reader.memberId)
      const topicPartitions = (consumerAssignment((member ?? reader).assignment) ?? []).flatMap(
        ({ topic, partitions }) => {
          const topicId = this.#parts.server.engine.topicByName(topic)?.id
          return topicId === undefined ? [] : { topicId, partitions }
        },
      )
      return { ...response, assignment: { topicPartitions } }
    })
  }

  #fetch(call: Call): Verdict {
    const hold = this.#hold
    if (hold?.served.has(closingOf(call.connection)))
      hold.handledMs = Math.min(hold.handledMs, nodeClock.monotonicMs() + handlingMs)
    return wrap(apis.fetch, async handle => {
      const response = await handle()
      const { engine } = this.#parts.server
      let withheld = 0
      let delivered = 0
      const responses = []
      for (const ofTopic of response.responses ?? []) {
        const topic = engine.topicByName(ofTopic.topic ?? '') ?? (ofTopic.topicId && engine.topicById(ofTopic.topicId))
        const partitions = []
        for (const found of ofTopic.partitions ?? []) {
          const { records: all, partitionIndex = 0 } = found
          const records = topic && all?.length ? await this.#allowed(call, topic, partitionIndex, all as Rope) : all
          if (records?.length !== all?.length) this.#plan.hasWithheld = true
          if (records?.length) delivered++
          else if (all?.length) withheld++
          partitions.push({ ...found, ...(records && { records }) })
        }
        responses.push({ ...ofTopic, partitions })
      }
      if (withheld > 0 && delivered === 0) await sleep(nodeClock, emptyFetchMs)
      return { ...response, responses }
    })
  }

  /** The part of `records` that the consumer gets now. */
  async #allowed(call: Call, topic: Topic, partition: number, records: Rope): Promise<Rope> {
    if (this.#begun === null) await this.#offer(call, topic, partition, records)
    const hold = this.#hold
    if (hold === null) return records
    const isChosen = hold.topic.id === topic.id && hold.partition === partition
    if (hold.kind === 'late-partition') {
      if (!isChosen) hold.served.add(closingOf(call.connection))
      return isChosen ? emptyRope : records
    }
    if (!isChosen || hold.served.has(closingOf(call.connection))) return emptyRope
    if (hold.offset === -1 && !this.#beginsBacklog(hold, records)) return emptyRope
    hold.served.add(closingOf(call.connection))
    return this.#upTo(hold, records)
  }

  /** Chooses all of `records` but the last as the backlog, if a heartbeat is near. */
  #beginsBacklog(hold: Hold, records: Rope): boolean {
    const nowMs = nodeClock.monotonicMs()
    const offsets = [...offsetsIn(records)]
    if (offsets.length < backlogMin) {
      // The test may be waiting for these records before it writes more.
      if (nowMs > hold.beganMs + backlogMsMax) this.#begun = null
      return false
    }
    const isNear = ({ memberId }: Reader) =>
      nowMs + leadMs >= (this.#heartbeats.get(memberId)?.nextMs ?? Number.POSITIVE_INFINITY)
    if (!hold.readers.some(isNear)) return false
    Object.assign(hold, { offset: offsets.at(-2), beganMs: nowMs, handledMs: nowMs })
    return true
  }

  async #offer({ clientId }: Call, topic: Topic, partition: number, records: Rope): Promise<void> {
    const readers = await this.#readersOf(clientId ?? '', topic.name, partition)
    const begin = (kind: Hold['kind'], offset: number, chosen = readers) => {
      const beganMs = nodeClock.monotonicMs()
      const waitMs = kind === 'late-partition' ? lateMsMax : kind === 'backlog-rebalance' ? holdMsMax : pausedMs
      const times = { beganMs, handledMs: beganMs + waitMs }
      this.#begun = { kind, topic, partition, offset, readers: chosen, ...times, served: new WeakSet() }
    }
    const place = { topic: topic.name, partition }
    if (this.#plan.offer('late-partition', place)) {
      this.#plan.sentence = `The records of ${topic.name}-${partition} arrived late, while other partitions went on.`
      return begin('late-partition', -1)
    }
    if (readers.length === 0) return
    const sharing = readers.filter(reader => canShare(reader.group, reader))
    const fetched = this.#fetched.get(`${topic.name}-${partition}`) ?? new Set()
    this.#fetched.set(`${topic.name}-${partition}`, fetched)
    const start = this.#plan.startOf(place)
    for (const offset of offsetsIn(records)
      .filter(offset => offset >= start)
      .take(offersMax)) {
      if (fetched.size < backlogMin) fetched.add(offset)
      // The clean run shows whether a partition has enough records. The fault itself must begin at the first.
      const mayHaveBacklog = fetched.size === backlogMin || this.#plan.awaits('backlog-rebalance')
      if (mayHaveBacklog && this.#plan.offer('backlog-rebalance', place)) return begin('backlog-rebalance', -1)
      for (const kind of ['redelivery', 'rebalance'] as const)
        if (this.#plan.offer(kind, { ...place, offset })) return begin(kind, offset)
      if (sharing.length > 0 && this.#plan.offer('second-member', { ...place, offset }))
        return begin('second-member', offset, sharing)
    }
  }

  /** A fetch names no group, so it counts for all members that have its client id and the partition. */
  async #readersOf(clientId: string, topic: string, partition: number): Promise<Reader[]> {
    const { keptGroups, server } = this.#parts
    const reads = (assignment: Buffer) =>
      consumerAssignment(assignment)?.some(one => one.topic === topic && one.partitions.includes(partition))
    return (await keptGroups.running(server.broker.groups)).flatMap(group =>
      group.members
        .filter(member => group.protocolType === 'consumer' && member.clientId === clientId && reads(member.assignment))
        .map((member): Reader => ({ ...member, group, stage: 'reading' })),
    )
  }

  /** The batch with the chosen record ends there, and loses its compression. */
  async #upTo({ topic, partition, offset }: Hold, records: Rope): Promise<Rope> {
    const kept: Buffer[] = []
    for (const { header, bytes } of batchesIn(records.chunks)) {
      const { baseOffset, lastOffsetDelta, attributes, producerId, producerEpoch, baseSequence, leaderEpoch } = header
      if (baseOffset > offset) break
      if (baseOffset + lastOffsetDelta <= offset) {
        kept.push(...bytes.chunks)
        continue
      }
      const ask = { topic: topic.name, partition, from: baseOffset as Offset, recordsMax: offset - baseOffset + 1 }
      const read = await this.#parts.server.broker.ownGateway(principal).read(ask)
      const drafts = (orThrow(read) as Extract<typeof read, { error: 'NONE' }>).records
        .filter(record => record.offset <= offset)
        .map(({ headers, ...record }) => ({
          ...record,
          headers: headers.map(({ key, value }) => [key, value] as const),
          offsetDelta: record.offset - baseOffset,
        }))
      const flags = {
        transactional: (attributes & transactionalBit) !== 0,
        logAppendTime: (attributes & logAppendTimeBit) !== 0,
      }
      kept.push(buildBatch(drafts, { baseOffset, leaderEpoch, producerId, producerEpoch, baseSequence, ...flags }))
    }
    return ropeFrom(kept)
  }
}

function* offsetsIn(records: Rope): Generator<number> {
  for (const { header } of batchesIn(records.chunks))
    if (!(header.attributes & controlBit))
      for (let delta = 0; delta < header.recordCount; delta++) yield header.baseOffset + delta
}

/** Whether the reader is to lose its partitions at this request. */
function isTrigger(call: Call, { kind, topic, partition, offset, handledMs }: Hold): boolean {
  if (call.api === apis.heartbeat || call.api === apis.consumerGroupHeartbeat) {
    const isLeaving = (bodyOf(call, apis.consumerGroupHeartbeat)?.memberEpoch ?? 1) <= 0
    return !isLeaving && nodeClock.monotonicMs() > handledMs
  }
  const commit = kind === 'redelivery' ? (bodyOf(call, apis.offsetCommit) ?? bodyOf(call, apis.txnOffsetCommit)) : null
  const commits = commit?.topics.find(({ name, topicId }) => name === topic.name || topicId === topic.id)?.partitions
  return commits?.some(one => one.partitionIndex === partition && one.committedOffset > offset) === true
}
