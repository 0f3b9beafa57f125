/**
 * Checks messages against the sender's disk. A node that claims to have voted, or to hold entries, batches or a fence,
 * must have made them durable. A false claim would also show through its consequences, but only if the node crashed in
 * the right millisecond.
 */
import type { ChainMessage } from '../../src/chain/messages.ts'
import type { DiskImage } from '../../src/node/testing/disk-image.ts'
import type { Membership } from '../../src/raft/membership.ts'
import type { Message } from '../../src/raft/messages.ts'
import type { RaftEntry } from '../../src/raft/storage.ts'
import type { SimDisk } from './disk.ts'
import type { Host } from './host.ts'

/** Returns a description of what the Raft message claims and the disk lacks, or null if the disk backs the message. */
export function undurableRaftClaim(disk: DiskImage, message: Message): string | null {
  const { hardState } = disk
  const term = hardState?.term ?? 0
  switch (message.type) {
    case 'vote':
    case 'voteReply': {
      if (message.type === 'voteReply' && !message.isGranted) return null
      const candidate = message.type === 'vote' ? message.from.nodeId : message.to.nodeId
      const isKept = term > message.term || (term === message.term && hardState?.votedFor === candidate)
      return isKept ? null : `its vote for node ${candidate} in term ${message.term} is not on its disk`
    }
    case 'appendAck':
      // In a later term, the log may have been truncated since.
      if (term > message.term || lastIndexOf(disk) >= message.index) return null
      return `it acknowledges entry ${message.index}; its disk ends at ${lastIndexOf(disk)}`
    default:
      return null
  }
}

const lastIndexOf = ({ entries, snapshot }: DiskImage): number => entries.at(-1)?.index ?? snapshot?.index ?? 0

/**
 * The same check for chain messages. It skips sealed and dropped segments, because other nodes decided to truncate or
 * drop those.
 */
export function undurableChainClaim({ durable, written }: SimDisk, message: ChainMessage): string | null {
  if (message.type !== 'ack' && message.type !== 'recoveryAck' && message.type !== 'fenceReply') return null
  const image = written.segments.get(message.segment)
  const isRefusal = message.type === 'fenceReply' && message.standing === 'stranger'
  if (image?.isCache === true && !isRefusal) return `it vouches for its cache copy of segment ${message.segment}`
  if (image === undefined || image.sealedEnd !== null) return null
  const kept = durable.segments.get(message.segment)
  const what = `segment ${message.segment}`
  if (message.end > (kept?.end ?? image.base)) {
    const isAsking = message.type === 'recoveryAck' && message.isGap
    if (!isAsking) return `it says that it has ${what} up to ${message.end}; its disk has ${kept?.end ?? 'nothing'}`
  }
  if (message.type === 'ack' || (message.type === 'fenceReply' && message.standing !== 'clean')) return null
  const fence = Math.max(kept?.fenceEpoch ?? 0, kept?.epoch ?? 0)
  return fence >= message.epoch ? null : `it says that ${what} is fenced with ${message.epoch}; its disk has ${fence}`
}

/**
 * Whether a majority of voters has the entry on disk, so that every future leader has it. A disk that has been wiped
 * since counts as having had it.
 */
export function isDurableOnMajority(entry: RaftEntry, membership: Membership, hosts: readonly Host[]): boolean {
  const voters = membership.filter(({ role }) => role === 'voter')
  const having = voters.filter(({ nodeId, diskId }) => {
    const disk = hosts.find(host => host.nodeId === nodeId)?.disk.durable
    return disk === undefined || disk.identity?.diskId !== diskId || hasEntry(disk, entry)
  })
  return having.length > voters.length / 2
}

function hasEntry({ entries, snapshot }: DiskImage, { index, term }: RaftEntry): boolean {
  if (snapshot !== null && index <= snapshot.index) return true
  const [first] = entries
  return first !== undefined && entries[index - first.index]?.term === term
}
