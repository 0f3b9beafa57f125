/**
 * Leadership transfer. The leader stops accepting proposals, waits for the target to catch up, and tells it to campaign
 * at once. If the target does not become leader within an election timeout, the old leader resumes.
 */
import type { NodeId } from '../base/ids.ts'
import { lastIndex } from './log.ts'
import { membershipOf } from './state.ts'
import { type StepContext, send } from './step-context.ts'

export function onTransfer(context: StepContext, to: NodeId): void {
  const { raft } = context
  if (raft.role !== 'leader' || to === raft.self.nodeId) return
  if (!membershipOf(raft).some(seat => seat.nodeId === to && seat.role === 'voter')) return
  raft.leading.transfer = { to, elapsed: 0 }
  handOver(context)
}

/** Sends `timeoutNow` to the transfer's target as soon as it has all entries. */
export function handOver(context: StepContext): void {
  const { leading, log, self, term } = context.raft
  if (leading.transfer === null) return
  const progress = leading.followers.get(leading.transfer.to)
  if (progress === undefined || progress.match < lastIndex(log)) return
  send(context, { type: 'timeoutNow', from: self, to: progress.member, term })
}

export function tickTransfer(context: StepContext): void {
  const { leading, settings } = context.raft
  if (leading.transfer !== null && ++leading.transfer.elapsed >= settings.electionTicks) leading.transfer = null
}
