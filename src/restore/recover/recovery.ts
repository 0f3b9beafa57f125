/**
 * Runs `tidelog cluster recover` on the node that receives the request
 * (decision 40). The node surveys the other surviving nodes' replicas, makes
 * a plan, and applies it as one metadata command, so that it is atomic across a crash.
 */

import type { NodeId } from '../../base/ids.ts'
import type { RestoredSegment } from '../../chain/events.ts'
import type { Partition, PartitionId } from '../../chain/segment.ts'
import { type CommandOf, encodeCommand } from '../../cluster/commands.ts'
import { beginGenerationCommand } from '../../cluster/generations.ts'
import { randomId } from '../../cluster/identity.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import type { Node } from '../../node/node.ts'
import { isVoter, majorityOf, membershipEntryOf, votersOf } from '../../raft/membership.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { metadataAtStart } from '../metadata-at-start.ts'
import type { RecoveryService, Survivors } from '../requests.ts'
import {
  type RecoverRequest,
  type RecoverResponse,
  recoverClusterApi,
  refusalOf,
  type Survey,
  type SurveyRequest,
  surveyApi,
} from '../requests.ts'
import { type Loss, lacksFenceQuorum, newestLog, type PartitionPlan, RecoveryPlanner, segmentsInDoubt } from './plan.ts'
import { nodesText, QuorumLossDetector, settleMs } from './quorum-loss-detector.ts'

export interface DisasterRecoveryDeps {
  readonly clock: Clock
  readonly random: Random
  readonly node: () => Node
  /** All replicas on this disk. */
  readonly replicas: () => readonly RestoredSegment[]
  /** The latest earlier incarnation of this node that was registered. */
  readonly confirmed: number
  readonly isStateless: boolean
  readonly warn: (message: string) => void
}

const surveyMsMax = 10_000
const applyMsMax = 30_000
const pollMs = 20
/** The maximum number of losses listed in a response. The rest are only counted. */
const lossesMax = 50_000

export class DisasterRecovery implements RecoveryService {
  readonly watch: QuorumLossDetector
  readonly #deps: DisasterRecoveryDeps
  #ofLog: { readonly end: string; readonly metadata: Metadata } | null = null

  constructor(deps: DisasterRecoveryDeps) {
    this.#deps = deps
    this.watch = new QuorumLossDetector(deps.clock, deps.node, deps.warn, deps.isStateless)
  }

  /**
   * The metadata against which users and ACLs are checked. A node that starts without a controller has applied only its
   * snapshot, which may predate the first user. In that case the result includes the node's whole Raft log, committed
   * or not.
   */
  get newestMetadata(): Metadata {
    const node = this.#deps.node()
    if (!node.isRegistered && node.leader === null && node.raft.membership.length > 1) return this.#metadataOfLog()
    this.#ofLog = null
    return node.metadata
  }

  /**
   * Whether this node knows the cluster's users and ACLs. A node with a new disk has none, and would allow everything.
   */
  get canAuthorize(): boolean {
    const { raft, peer } = this.#deps.node()
    return membershipEntryOf(raft.membership, peer) !== null
  }

  survey({ segments, unknownFrom }: SurveyRequest): Survey {
    const { peer, raft, isRegistered, chain } = this.#deps.node()
    const wanted = new Set(segments)
    const held = this.#deps.replicas().filter(({ segment }) => wanted.has(segment) || segment >= unknownFrom)
    const isCorrupt = ({ segment, standing }: RestoredSegment) =>
      (chain?.segments.get(segment)?.standing ?? standing) === 'damaged'
    return {
      ...peer,
      incarnation: isRegistered ? peer.incarnation : this.#deps.confirmed,
      controller: raft.leader ?? (-1 as NodeId),
      lastTerm: raft.lastTerm,
      lastIndex: raft.last,
      replicas: held
        .filter(one => !isCorrupt(one))
        .map(({ partition: { topicId, index }, segment, base, end, bytes = 0 }) => {
          return { topicId, partition: index, segment, base, end, bytes }
        }),
      corrupt: held.filter(isCorrupt).map(({ segment }) => segment),
    }
  }

  /**
   * `isForwarded` means that another surviving node has authorized the request and found that this node has the newest
   * metadata log.
   */
  async recover(request: RecoverRequest, others: Survivors, isForwarded: boolean): Promise<RecoverResponse> {
    if (!isForwarded && !this.canAuthorize) {
      return refusalOf('this node has a new data directory; ask a node that still has its data')
    }
    if (request.topic !== null) return this.#recoverPartitions(request, request.topic, others)
    const { node, clock } = this.#deps
    if (node().leader === null) await sleep(clock, settleMs - this.watch.waitedMs)
    return node().leader === null ? this.#recoverCluster(request, others, isForwarded) : this.#refuseWithController()
  }

  // ── the whole cluster

  async #recoverCluster(request: RecoverRequest, others: Survivors, isForwarded: boolean): Promise<RecoverResponse> {
    const node = this.#deps.node()
    const logEnd = this.#logEnd
    const metadata = metadataAtStart(node.log, [])
    const isKnown = ({ nodeId, diskId }: Pick<Survey, 'nodeId' | 'diskId'>) =>
      metadata.nodes.get(nodeId)?.diskId === diskId
    const running = [node.peer, ...node.connectedPeers]
    const ids = metadata.allPartitions()
    const asked = {
      segments: segmentsInDoubt(metadata, ids, running.filter(isKnown)),
      unknownFrom: metadata.nextSegmentId,
    }
    const surveys = await this.#surveyAll(running, asked, others)
    const silent = running.filter(one => isKnown(one) && !surveys.some(({ diskId }) => diskId === one.diskId))
    if (silent.length > 0) return refuseSilent(silent)
    const led = surveys.find(({ controller }) => controller >= 0)
    if (led !== undefined)
      return refusalOf(`node ${led.nodeId} is in contact with the controller, node ${led.controller}`)
    const source = newestLog(surveys).nodeId
    if (source !== node.peer.nodeId) {
      const response = isForwarded ? null : await others.askNode(source, recoverClusterApi, request, 2 * applyMsMax)
      return response ?? refusalOf(`node ${source} has the newest metadata, and did not respond; try again`)
    }
    // There is no `await` from here until the recovery command is in the Raft log, so the checks below stay valid.
    const survivors = surveys.filter(isKnown)
    const { membership, leader, damaged } = node.raft
    const voting = survivors.filter(one => isVoter(membership, one))
    const hasAll = voting.length === votersOf(membership).length
    const canElect = hasAll || voting.filter(({ nodeId }) => !damaged.includes(nodeId)).length >= majorityOf(membership)
    if (leader !== null || canElect || logEnd !== this.#logEnd) {
      return refusalOf('a majority of the nodes is running, and elects a controller without help')
    }
    if (!isKnown(node.peer)) return refusalOf(`the newest metadata does not know the disk of node ${source}`)
    const planner = new RecoveryPlanner(metadata, survivors)
    // With relaxed flushing, a surviving node may have lost unsynced records in a crash, and then cannot take part in
    // an ordinary failover.
    const mustEnd = (partition: Partition) => partition.config.flush === 'relaxed' || planner.isStuck(partition)
    const plans = ids.map(id => planner.plan(id, mustEnd(metadata.partition(id) as Partition)))
    const response = responseOf(metadata, source, survivors, plans)
    if (!request.isAccepted) return response
    return whyOtherPlan(request, response) ?? this.#takeOver(metadata, survivors, plans, response)
  }

  async #takeOver(
    metadata: Metadata,
    survivors: readonly Survey[],
    plans: readonly PartitionPlan[],
    response: RecoverResponse,
  ): Promise<RecoverResponse> {
    const { clock, random, warn } = this.#deps
    const node = this.#deps.node()
    const nowMs = clock.nowMs()
    const { skippedIds, leaderEpoch } = beginGenerationCommand(metadata, metadata.era, nowMs)
    const command: CommandOf<'recoverCluster'> = {
      do: 'recoverCluster',
      survivors: survivors.map(({ nodeId, diskId, incarnation }) => ({ nodeId, diskId, incarnation })),
      partitions: plans
        .filter(({ remnants }) => remnants.length > 0)
        .map(({ id, remnants }) => ({ topicId: id.topicId, partition: id.index, remnants })),
      skippedIds,
      leaderEpoch,
      nowMs,
      recordsCuts: true,
    }
    // Only this node votes at first. The controller promotes as many of the others as are needed once they have caught
    // up.
    const membership = survivors
      .map(
        ({ nodeId, diskId }) => ({ nodeId, diskId, role: nodeId === response.source ? 'voter' : 'learner' }) as const,
      )
      .sort((a, b) => a.nodeId - b.nodeId)
    const requestId = randomId(random)
    warn(`an operator recovered the cluster without ${nodesText(response.missingNodes)}; ${summaryOf(plans)}`)
    node.takeOver(encodeCommand(command, requestId), membership)
    const untilMs = clock.monotonicMs() + applyMsMax
    while (!node.metadata.outcomes.has(requestId) && node.leader === null) {
      if (node.isOver || clock.monotonicMs() >= untilMs) return refusalOf(notStored)
      await sleep(clock, pollMs)
    }
    return (await node.catchUp(applyMsMax)) ? response : refusalOf(notStored)
  }

  #refuseWithController(): RecoverResponse {
    const { metadata, leader } = this.#deps.node()
    const up = upNodes(metadata)
    const stuck = metadata.allPartitions().filter(id => lacksFenceQuorum(metadata.partition(id) as Partition, up))
    const commands = [...Map.groupBy(stuck, ({ topicId }) => topicId)].map(([topicId, ids]) => {
      const partition = ids.length === 1 ? ` --partition ${ids[0]?.index}` : ''
      return `tidelog cluster recover --topic ${metadata.topics.get(topicId)?.name}${partition}`
    })
    const listed = `${commands.slice(0, 10).join('; ')}${commands.length > 10 ? '; and likewise for other topics' : ''}`
    const hint = commands.length === 0 ? '' : `; for the partitions that wait for lost replicas, run ${listed}`
    return refusalOf(`the cluster has a controller, node ${leader}, and needs no recovery as a whole${hint}`)
  }

  // ── partitions of a cluster that has a controller

  async #recoverPartitions(request: RecoverRequest, name: string, others: Survivors): Promise<RecoverResponse> {
    const node = this.#deps.node()
    if (!node.isRegistered || !(await node.catchUp())) {
      return refusalOf('the cluster has no controller; if its majority is lost for good, recover it without --topic')
    }
    const topic = node.metadata.topicNamed(name)
    const unknown = kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION
    if (topic === undefined) return refusalOf(`there is no topic ${name}`, unknown)
    const all: PartitionId[] = topic.partitions.map((_, index) => ({ topicId: topic.id, index }))
    const ids = all.filter(({ index }) => request.partition < 0 || index === request.partition)
    if (ids.length === 0) return refusalOf(`topic ${name} has no partition ${request.partition}`, unknown)
    const up = upNodes(node.metadata)
    const asked = { segments: segmentsInDoubt(node.metadata, ids, up), unknownFrom: Number.MAX_SAFE_INTEGER }
    const survivors = await this.#surveyAll(up, asked, others)
    const silent = up.filter(one => !survivors.some(({ diskId }) => diskId === one.diskId))
    if (silent.length > 0) return refuseSilent(silent)
    const { metadata } = node
    const planner = new RecoveryPlanner(metadata, survivors)
    const before = (id: PartitionId) => topic.partitions[id.index] as Partition
    const stuck = ids.filter(id => planner.isStuck(before(id)))
    if (stuck.length === 0) {
      const what = request.partition < 0 ? `every partition of ${name}` : `${name}-${request.partition}`
      return refusalOf(`${what} has enough replicas of its open segment, and needs no recovery`)
    }
    if (stuck.some(id => metadata.partition(id) !== before(id))) return refusalOf(changedMeanwhile)
    const plans = stuck.map(id => planner.plan(id, true))
    const response = responseOf(metadata, node.peer.nodeId, survivors, plans)
    if (!request.isAccepted) return response
    const refusal = whyOtherPlan(request, response)
    if (refusal !== null) return refusal
    for (const { id, remnants, losses } of plans) {
      const about = { topicId: id.topicId, partition: id.index, version: before(id).version, remnants }
      const nowMs = this.#deps.clock.nowMs()
      const outcome = await node.propose({
        do: 'recoverPartition',
        ...about,
        survivors: response.survivors,
        nowMs,
      })
      if (!outcome.ok) return refusalOf(`${name}-${id.index}: ${changedMeanwhile}`)
      const end = losses.find(({ to }) => to < 0)?.from
      this.#deps.warn(
        `an operator recovered ${name}-${id.index}, which continues at offset ${end}; acknowledged records may be lost`,
      )
    }
    return response
  }

  // ── shared by both kinds of recovery

  /** Asks the nodes for their replicas and the end of their metadata log. Omits nodes that do not respond. */
  async #surveyAll(nodes: readonly { readonly nodeId: NodeId }[], asked: SurveyRequest, others: Survivors) {
    const surveys = await Promise.all(nodes.map(({ nodeId }) => others.askNode(nodeId, surveyApi, asked, surveyMsMax)))
    return surveys.filter(survey => survey !== null)
  }

  /** The metadata with every entry of this node's log applied, committed or not. */
  #metadataOfLog(): Metadata {
    const end = this.#logEnd
    if (this.#ofLog?.end !== end) this.#ofLog = { end, metadata: metadataAtStart(this.#deps.node().log, []) }
    return this.#ofLog.metadata
  }

  get #logEnd(): string {
    const { last, lastTerm } = this.#deps.node().raft
    return `${lastTerm} ${last}`
  }
}

const notStored = 'the node has not stored the decision yet, and keeps trying; see its log and `tidelog cluster health`'
const changedMeanwhile = 'the partition has changed meanwhile; try again'

function upNodes({ nodes }: Metadata) {
  return [...nodes].filter(([, { isUp }]) => isUp).map(([nodeId, { diskId }]) => ({ nodeId, diskId }))
}

function refuseSilent(nodes: readonly { readonly nodeId: NodeId }[]): RecoverResponse {
  const text = nodesText(nodes.map(({ nodeId }) => nodeId))
  return refusalOf(`${text} did not report what is on disk; try again`)
}

function responseOf(
  { nodes }: Metadata,
  source: NodeId,
  surveys: readonly Survey[],
  plans: readonly PartitionPlan[],
): RecoverResponse {
  const ascending = (a: NodeId, b: NodeId) => a - b
  const survivors = surveys.map(({ nodeId }) => nodeId).sort(ascending)
  const isMissing = (nodeId: NodeId) => !survivors.includes(nodeId) && nodes.get(nodeId)?.diskId !== noDisk
  const missingNodes = [...nodes.keys()].filter(isMissing).sort(ascending)
  const all = plans.flatMap(({ losses }) => losses)
  const listed = { losses: all.slice(0, lossesMax), leftOut: Math.max(all.length - lossesMax, 0) }
  return { errorCode: 0, refusal: null, source, survivors, missingNodes, outdatedNodes: [], ...listed }
}

function whyOtherPlan(request: RecoverRequest, { missingNodes }: RecoverResponse): RecoverResponse | null {
  if (request.missingNodes.join() === missingNodes.join()) return null
  return refusalOf('other nodes are missing now than in the plan, so nothing was done; try again')
}

function summaryOf(plans: readonly PartitionPlan[]): string {
  const count = (is: (loss: Loss) => boolean) => plans.filter(({ losses }) => losses.some(is)).length
  return `partitions that may have lost their newest records: ${count(({ to }) => to < 0)}, with older records lost: ${count(({ kind, to }) => kind === 'lost' && to >= 0)}`
}
