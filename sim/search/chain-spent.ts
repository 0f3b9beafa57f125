/**
 * Identifies messages that can no longer affect their receiver. The search drops them, so that states which differ only
 * in such leftovers merge. A replica that already has a message's contents would only repeat an earlier response. That
 * response is still deliverable, so the repeat is omitted too.
 */
import type { NodeId, SegmentId } from '../../src/base/ids.ts'
import type { ChainMessage } from '../../src/chain/messages.ts'
import type { Chain } from '../../src/chain/state.ts'
import type { ChainNode, Envelope } from './chain-node.ts'

type MessageOf<Type extends ChainMessage['type']> = Extract<ChainMessage, { readonly type: Type }>

/**
 * Whether the message is for a role (writer or recoverer) that has ended at the receiver, or that already knows its
 * contents. A role never returns, because its epoch is used up.
 */
export function isOver({ chain }: ChainNode, { from, message }: Envelope): boolean {
  if (chain === null) return false
  switch (message.type) {
    case 'ack':
      return isOldAck(chain, from.nodeId, message)
    case 'gap':
      return !isWriting(chain, message)
    case 'unfit':
    case 'fenced':
      return !isWriting(chain, message) && !isRecovering(chain, message)
    case 'fenceReply':
    case 'recoveryAck':
    case 'readReply':
    case 'summaryReply':
      return !isRecovering(chain, message)
    case 'producersReply':
      return ![...chain.writers.values()].some(
        ({ phase, before }) => phase === 'starting' && before === message.segment,
      )
    default:
      return false
  }
}

/** Whether the receiving replica already holds everything in the message durably. */
export function isHeld({ chain }: ChainNode, { message }: Envelope): boolean {
  if (chain === null) return false
  switch (message.type) {
    case 'append':
      return isHeldAppend(chain, message)
    case 'recoveryAppend':
      return isHeldTail(chain, message)
    case 'commits':
      return message.commits.every(({ segment, commit }) => (chain.segments.get(segment)?.commit ?? -1) >= commit)
    case 'fence':
      return chain.segments.get(message.segment)?.durableFence === message.epoch
    case 'read':
    case 'summary':
      return fenceOf({ chain }, message.segment) > (message.epoch ?? 0)
    default:
      return false
  }
}

/**
 * Whether the receiver rejects the message, because it is fenced with a higher epoch or knows that the segment is
 * sealed. A recoverer's requests about a sealed segment can only lead to a command that is refused.
 */
export function isRefused(node: ChainNode, { message }: Envelope): boolean {
  switch (message.type) {
    case 'append':
    case 'recoveryAppend':
    case 'fence':
      return isSealed(node, message.segment) || fenceOf(node, message.segment) > message.epoch
    case 'read':
    case 'summary':
      return message.epoch !== null && isSealed(node, message.segment)
    default:
      return false
  }
}

const fenceOf = ({ chain }: Pick<ChainNode, 'chain'>, id: SegmentId): number =>
  chain?.segments.get(id)?.durableFence ?? -1

/**
 * Whether the node knows that the segment is sealed. Segment ids increase in the order in which segments were opened.
 */
function isSealed({ record }: ChainNode, id: SegmentId): boolean {
  const last = record?.chain.at(-1)
  return last !== undefined && last.id > id
}

interface OfEpoch {
  readonly segment: SegmentId
  readonly epoch: number | null
}

function isWriting(chain: Chain, { segment, epoch }: OfEpoch): boolean {
  const writer = chain.writers.get(segment)
  return writer !== undefined && writer.epoch === epoch && writer.phase !== 'stopped'
}

function isRecovering(chain: Chain, { segment, epoch }: OfEpoch): boolean {
  const recovery = chain.recoveries.get(segment)
  return recovery?.epoch === epoch && recovery.phase !== 'done'
}

/** Whether an acknowledgement is obsolete. At most it would make the writer send the commit offset again. */
function isOldAck(chain: Chain, from: NodeId, message: MessageOf<'ack'>): boolean {
  if (!isWriting(chain, message)) return true
  const progress = chain.writers.get(message.segment)?.replicas.find(({ nodeId }) => nodeId === from)
  return progress !== undefined && progress.durableEnd >= message.end
}

function isHeldAppend(chain: Chain, { segment, epoch, batches, commit }: MessageOf<'append'>): boolean {
  const local = chain.segments.get(segment)
  if (local === undefined || local.fenceEpoch !== epoch || commit > local.commit) return false
  return (batches.at(-1)?.end ?? local.base) <= local.durableEnd
}

function isHeldTail(chain: Chain, { segment, epoch, batches }: MessageOf<'recoveryAppend'>): boolean {
  const local = chain.segments.get(segment)
  if (local === undefined || local.durableFence !== epoch || local.recoveryEpoch !== epoch) return false
  return (batches.at(-1)?.end ?? local.base) <= local.durableEnd
}
