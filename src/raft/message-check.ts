/**
 * Validates a Raft message before the core handles it: counters are non-negative integers, entries are consecutive, and
 * memberships can be decoded. The core ignores invalid messages, so that no message can cause an exception.
 */
import { decodeMembership, isOrdered, type Member, type Membership } from './membership.ts'
import type { Append, Message, SnapshotChunk } from './messages.ts'
import { entryTypes, type RaftEntry } from './storage.ts'

export function isValidMessage(message: Message): boolean {
  if (!isCount(message.term) || !isMember(message.from) || !isMember(message.to)) return false
  switch (message.type) {
    case 'preVote':
    case 'vote':
      return isCount(message.lastIndex) && isCount(message.lastTerm) && message.lastTerm < message.term
    case 'append':
      return isSoundAppend(message)
    case 'appendAck':
      return isCount(message.index)
    case 'appendReject':
      return isCount(message.previousIndex) && isCount(message.hintIndex) && isCount(message.hintTerm)
    case 'heartbeat':
      return isCount(message.commit) && isCount(message.round) && isCount(message.applied?.index ?? 0)
    case 'heartbeatAck':
      return isCount(message.round)
    case 'snapshotChunk':
      return isSoundChunk(message)
    case 'snapshotAck':
      return isCount(message.index) && isCount(message.position)
    case 'preVoteReply':
    case 'voteReply':
    case 'timeoutNow':
      return true
    default:
      return false
  }
}

/** Far above any real term or index, and low enough that incrementing it stays exact. */
const countMax = 2 ** 48

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0 && value <= countMax
}

function isMember({ nodeId, diskId }: Member): boolean {
  return isCount(nodeId) && typeof diskId === 'string'
}

function isSoundAppend({ term, previousIndex, previousTerm, entries, commit }: Append): boolean {
  if (!isCount(previousIndex) || !isCount(previousTerm) || !isCount(commit)) return false
  let index: number = previousIndex
  let last: number = previousTerm
  for (const entry of entries) {
    if (entry.index !== ++index || !isCount(entry.term) || entry.term < last || !isReadable(entry)) return false
    last = entry.term
  }
  return last <= term
}

function isReadable({ type, data }: RaftEntry): boolean {
  switch (type) {
    case entryTypes.noop:
    case entryTypes.command:
      return true
    case entryTypes.membership:
      return isReadableMembership(data)
    default:
      return false
  }
}

function isReadableMembership(data: Buffer): boolean {
  try {
    return isUsable(decodeMembership(data))
  } catch {
    return false
  }
}

function isSoundChunk(chunk: SnapshotChunk): boolean {
  const { index, indexTerm, membership, position, bytesTotal, checksum, data, term } = chunk
  if (![index, indexTerm, position, bytesTotal, checksum].every(isCount)) return false
  return indexTerm <= term && position + data.length <= bytesTotal && isUsable(membership)
}

/** A valid membership has at least one voter, and lists each node once. */
function isUsable(membership: Membership): boolean {
  return membership.every(isMember) && isOrdered(membership) && membership.some(({ role }) => role === 'voter')
}
