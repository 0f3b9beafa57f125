/**
 * Turns admin requests for reassignments and preferred leader elections into metadata commands and orders to the
 * current writer. The controller then moves the replicas in the background (`cluster/control/controller.ts`).
 */

import type { NodeId, TopicId } from '../base/ids.ts'
import { type PartitionId, unsealed } from '../chain/segment.ts'
import type { Command } from '../cluster/commands.ts'
import type { Outcome } from '../cluster/outcome.ts'
import type { Clock } from '../io/clock.ts'
import { placeNextSegment } from '../node/next-segment.ts'
import type { Node } from '../node/node.ts'
import type { KafkaErrorName } from '../wire/kafka-errors.ts'
import type { ChangeOutcome } from './api/change-outcome.ts'
import type { Election, PartitionReassignment, Storage } from './api/storage.ts'

export interface ReplicaMovesDeps {
  readonly clock: Clock
  readonly node: () => Node
  /** Proposes a command, after raising the feature level if the command needs that. */
  readonly propose: (command: Command) => Promise<Outcome>
  readonly onChange: Storage['onChange']
}

/**
 * If the leadership has not moved, the order to hand it over is repeated after this time, until `electionMsMax` has
 * passed.
 */
const orderAgainMs = 500
const electionMsMax = 10_000

const done: ChangeOutcome = { error: 'NONE', message: null }
const isGone: ChangeOutcome = { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'the topic is gone' }

/** Applies all moves in one command, so they all have the same outcome. */
export async function reassign(
  { node, propose }: ReplicaMovesDeps,
  topicId: TopicId,
  moves: readonly PartitionReassignment[],
): Promise<readonly ChangeOutcome[]> {
  // If a partition is named twice, the last entry wins.
  const wanted = new Map(moves.map(({ partition, replicas }) => [partition, replicas ?? []]))
  const assignments = [...wanted].map(([partition, nodes]) => ({ partition, nodes }))
  for (;;) {
    const topic = node().metadata.topics.get(topicId)
    if (topic === undefined || topic.isDeleting) return moves.map(() => isGone)
    const outcome = await propose({ do: 'assignReplicas', topicId, version: topic.version, assignments })
    if (outcome.ok) return moves.map(() => done)
    // The topic was changed concurrently; retry with its new version.
    if (outcome.error === 'STALE') continue
    const error = outcome.error === 'INVALID' ? 'INVALID_REPLICA_ASSIGNMENT' : kafkaError(outcome)
    return moves.map(() => ({ error, message: outcome.message }))
  }
}

export async function unassign({ node, propose }: ReplicaMovesDeps, topicId: TopicId): Promise<ChangeOutcome> {
  for (;;) {
    const { metadata } = node()
    const topic = metadata.topics.get(topicId)
    if (topic === undefined || topic.isDeleting) return isGone
    const outcome = await propose({ do: 'unassignReplicas', topicId, version: topic.version })
    if (outcome.ok) return done
    if (outcome.error !== 'STALE') return { error: kafkaError(outcome), message: outcome.message }
  }
}

/** Transfers leadership by a roll: the current writer seals its segment, and `leader` writes the next one. */
export async function electLeader(
  deps: ReplicaMovesDeps,
  topicId: TopicId,
  { partition: index, leader }: Election,
): Promise<ChangeOutcome> {
  const { clock, onChange } = deps
  const id = { topicId, index }
  const untilMs = clock.monotonicMs() + electionMsMax
  while (clock.monotonicMs() < untilMs) {
    const record = deps.node().metadata.partition(id)
    if (record === null) return isGone
    const open = unsealed(record)
    if (open?.state === 'open' && open.writer === leader) return done
    if (open?.state === 'open' && !orderHandOver(deps.node(), id, open.writer, leader)) {
      return { error: 'PREFERRED_LEADER_NOT_AVAILABLE', message: null }
    }
    await new Promise<void>(resolve => {
      const stop = onChange(() => end())
      const timer = clock.setTimer(orderAgainMs, () => end())
      const end = () => {
        stop()
        timer.cancel()
        resolve()
      }
    })
  }
  return { error: 'REQUEST_TIMED_OUT', message: null }
}

/**
 * Orders the current leader `from` to hand the partition over to `to`. Returns false if `to` cannot write the next
 * segment.
 */
function orderHandOver(node: Node, partition: PartitionId, from: NodeId, to: NodeId): boolean {
  const next = placeNextSegment(node, partition, 'rotation', [], to)
  if (next?.writer !== to) return false
  const event = { type: 'placement', partition, reason: 'rotation', next } as const
  if (from === node.peer.nodeId) node.partitions.order(event)
  else node.tell(from, { type: 'order', incarnation: node.metadata.nodes.get(from)?.incarnation ?? 0, event })
  return true
}

export function kafkaError(outcome: Extract<Outcome, { ok: false }>): Exclude<KafkaErrorName, 'NONE'> {
  switch (outcome.error) {
    case 'EXISTS':
      return 'TOPIC_ALREADY_EXISTS'
    case 'UNKNOWN':
      return 'UNKNOWN_TOPIC_OR_PARTITION'
    case 'STALE':
      return 'REQUEST_TIMED_OUT'
    case 'LIMIT':
      return 'POLICY_VIOLATION'
    default:
      return 'INVALID_REQUEST'
  }
}
