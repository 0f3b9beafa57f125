/**
 * Health findings about a node's own disks. Other nodes take over its partitions where they can, so only those that it
 * still leads cannot be written.
 */
import { fullDiskRemedy } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { hasBrokerRole } from '../../cluster/eligibility.ts'
import type { LogManager } from '../../log/log-manager.ts'
import type { Node } from '../../node/node.ts'
import type { NodeProblem } from '../../wire/internal/cluster-findings.ts'
import type { Topic } from '../api/storage.ts'

export type Disks = Pick<LogManager, 'room' | 'hungDisks'>

export function diskProblems({ room, hungDisks }: Disks, node: Node, topics: () => readonly Topic[]): NodeProblem[] {
  if (!room.isFull && hungDisks.length === 0) return []
  const { nodeId } = node.peer
  const problems: NodeProblem[] = []
  const say = (code: NodeProblem['code'], message: string) => problems.push({ code, message, places: [], total: 0 })
  const led = topics().flatMap(({ partitions }) => partitions.filter(({ leader }) => leader === nodeId)).length
  const leads = `node ${nodeId} leads ${led === 1 ? '1 partition' : `${led} partitions`}`
  if (room.isFull) {
    say('DISK_FULL', `the disk of node ${nodeId} is full: ${fullDiskRemedy(room.why)}, or enlarge it`)
    if (led > 0) say('LEADER_DISK_FULL', `${leads} on a full disk: producers wait there`)
  }
  for (const disk of hungDisks) say('DISK_HUNG', hungText(disk, nodeId))
  // Without a lease, the node cannot know which partitions it still leads.
  if (hungDisks.length > 0 && led > 0 && node.isLeased)
    say('LEADER_DISK_HUNG', `${leads} on a hung disk: producers may wait there`)
  return problems
}

export const hungText = (disk: Disks['hungDisks'][number], nodeId: NodeId) =>
  `the ${disk} disk of node ${nodeId} hangs: check its volume; the node continues when the disk responds`

/**
 * Whether the clients of a node with a hung disk are better off at another node. If all disks hang, as when shared
 * storage fails over, every node must keep serving reads. Nodes report a hung disk to each other as a full one.
 */
export function doOthersServe(node: Node): boolean {
  return [...node.metadata.nodes].some(
    ([nodeId, other]) =>
      nodeId !== node.peer.nodeId && hasBrokerRole(other) && node.isLive(nodeId) && node.freeSpaceOf(nodeId) !== 'none',
  )
}
