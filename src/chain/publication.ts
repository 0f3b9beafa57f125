/**
 * Sends commit offsets to the replicas of the segments that this node writes, when no append has carried them. Each
 * peer gets one message that lists the segments whose commit offset has advanced, and no message if there are none.
 */
import type { NodeId } from '../base/ids.ts'
import type { ChainMessage } from './messages.ts'
import { isDue, type StepContext, send, type Writer } from './state.ts'

type Commit = Extract<ChainMessage, { type: 'commits' }>['commits'][number]

export function publish(context: StepContext): void {
  const { chain } = context
  if (chain.unpublished.size === 0 || !isDue(chain, chain.publishedMs, chain.settings.publishMs)) return
  chain.publishedMs = chain.pacedMs
  const byPeer = new Map<NodeId, Commit[]>()
  for (const segment of chain.unpublished) {
    const writer = chain.writers.get(segment)
    if (writer !== undefined) collect(context, writer, byPeer)
  }
  chain.unpublished.clear()
  for (const [nodeId, commits] of byPeer) send(context, nodeId, 'data', { type: 'commits', commits })
}

function collect({ chain }: StepContext, writer: Writer, byPeer: Map<NodeId, Commit[]>): void {
  const { segment, epoch, commit } = writer
  for (const progress of writer.replicas) {
    if (progress.nodeId === chain.self.nodeId || progress.toldCommit >= commit) continue
    progress.toldCommit = commit
    const commits = byPeer.get(progress.nodeId) ?? []
    commits.push({ segment, epoch, commit })
    byPeer.set(progress.nodeId, commits)
  }
}
