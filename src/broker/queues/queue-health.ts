/**
 * Turns problems of the queues that a node leads (full memory, unwritable dead letters, expired jobs, refused
 * ids, held records) into notes in the cluster's health report. Only the partition leader knows these problems.
 */
import { bytesText } from '../../base/bytes-text.ts'
import type { NodeId } from '../../base/ids.ts'
import { type ClusterNote, nodesText } from '../../wire/internal/cluster-findings.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { array, type Body, bool, int16, int32, int64, string, struct, tagged } from '../../wire/messages/schema.ts'

/** Maximum number of queues with unwritable dead letters that one node lists. */
export const listedQueuesMax = 100

/** Asks a node for the health of the queues that it leads. The request keeps its released name, QueueTrouble. */
export const queueHealthApi = nodeApi(
  20_102,
  'QueueTrouble',
  {},
  {
    errorCode: int16,
    isMemoryFull: bool,
    /** The number of dead letters that cannot be written. `stuck` lists the first queues that have any. */
    stuckLetters: int64,
    stuck: array(struct({ groupId: string, topic: string, partition: int32, problem: string })),
    expiring: tagged(0, 0, array(struct({ groupId: string, topic: string })), []),
    hasRefusedIds: tagged(1, 0, bool, false),
    /** `groupId` is empty if the topic waits for no particular queue. */
    holding: tagged(2, 0, array(struct({ groupId: string, topic: string, bytes: int64 })), []),
  },
)

export type QueueHealth = Omit<Body<typeof queueHealthApi.response>, 'errorCode'>

export const lettersRemedy = 'Nothing is lost: the broker writes them once the dead-letter topic accepts them'

export const memoryFullText =
  'queues that need more of it deliver no new records there. Let workers finish the waiting records, reset or delete a large queue, or spread the partitions over more nodes'

/**
 * Builds the health report's notes on queues. `mayName` checks whether the caller may see a queue's group and topic. If
 * not, the cause of that queue's problem is hidden too, because it can name topics.
 */
export function queueHealthNotes(
  byNode: ReadonlyMap<NodeId, QueueHealth>,
  mayName: (queue: QueueHealth['expiring'][number]) => boolean,
): (ClusterNote & {
  readonly code: 'DEAD_LETTERS_STUCK' | 'QUEUE_MEMORY_FULL' | 'JOBS_EXPIRING' | 'JOB_IDS_FULL' | 'QUEUE_HOLDS_DISK'
})[] {
  const notes: ReturnType<typeof queueHealthNotes> = []
  const all = [...byNode.values()]
  const letters = all.reduce((sum, { stuckLetters }) => sum + stuckLetters, 0)
  if (letters > 0) {
    const first = all.flatMap(({ stuck }) => stuck).find(mayName)
    const cause =
      first === undefined ? '' : ` Group ${first.groupId} on ${first.topic}-${first.partition}: ${first.problem}`
    const count = letters === 1 ? '1 dead letter' : `${letters} dead letters`
    const message = `${count} cannot be written.${cause} ${lettersRemedy}; 'tidelog queue ls' shows each cause`
    notes.push({ code: 'DEAD_LETTERS_STUCK', message })
  }
  const nodesWith = (flag: 'isMemoryFull' | 'hasRefusedIds') =>
    [...byNode].flatMap(([nodeId, health]) => (health[flag] ? nodeId : [])).sort((a, b) => a - b)
  const refusing = nodesWith('hasRefusedIds')
  if (refusing.length > 0)
    notes.push({
      code: 'JOB_IDS_FULL',
      message: `jobs with new ids were refused on ${nodesText(refusing)} in the last minute. Raise tidelog.ids.max, or lower tidelog.id.window.ms of the topics that get ids`,
    })
  const full = nodesWith('isMemoryFull')
  if (full.length > 0)
    notes.push({
      code: 'QUEUE_MEMORY_FULL',
      message: `the memory for queues is full on ${nodesText(full)}: ${memoryFullText}`,
    })
  const expiring = all.flatMap(health => health.expiring)
  if (expiring.length > 0) {
    const first = expiring.find(mayName)
    const example = first === undefined ? '' : `, such as those of group ${first.groupId} on ${first.topic}`
    const message = `unfinished jobs were deleted from their topic in the last hour${example}. Add workers, raise the topic's retention, or set keepUnfinished; 'tidelog queue ls' counts the expired jobs`
    notes.push({ code: 'JOBS_EXPIRING', message })
  }
  const holding = all.flatMap(health => health.holding).sort((a, b) => b.bytes - a.bytes)
  if (holding.length > 0) {
    const first = holding.find(mayName)
    const whose = first?.groupId ? ` for group ${first.groupId}` : ''
    const example = first === undefined ? '' : `: ${first.topic} keeps ${bytesText(first.bytes)}${whose}`
    const message = `unfinished or dead jobs keep more than a tenth of a disk beyond their retention${example}. Run, cancel, retry or discard the oldest jobs; 'tidelog queue ls' counts them`
    notes.push({ code: 'QUEUE_HOLDS_DISK', message })
  }
  return notes
}
