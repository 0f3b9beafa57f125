/** The inner API for a command that reads one topic as a member of a group. */
import type { Cluster } from '../connections/cluster.ts'
import { Coordinator } from '../connections/coordinator.ts'
import type { Reporter } from '../core/failures.ts'
import { withDeadline } from '../core/waits.ts'
import { ClassicMember } from '../groups/classic-member.ts'
import type { Generation } from '../groups/generation.ts'
import { Subscription } from '../groups/subscription.ts'

export { isNewTopic } from '../connections/cluster.ts'
export { type Reporter, retryPassing } from '../core/failures.ts'
export { unlessAborted } from '../core/waits.ts'
export type { Generation } from '../groups/generation.ts'
export { committedOffsets } from '../groups/offsets.ts'

interface MemberOptions {
  readonly group: string
  readonly topic: string
  readonly sessionTimeoutMs: number
  readonly reporter: Reporter
  readonly onFatal: (error: unknown) => void
}

export interface ToolMember {
  join(signal: AbortSignal): Promise<Generation>
  /** Ends within `timeoutMs`, and never rejects. */
  leave(timeoutMs: number): Promise<void>
}

export function toolMember(
  cluster: Cluster,
  { group, topic, sessionTimeoutMs, reporter, onFatal }: MemberOptions,
): ToolMember {
  const coordinator = new Coordinator(cluster, 'group', group, sessionTimeoutMs / 2)
  const subscription = new Subscription(cluster, [topic])
  const member = new ClassicMember({
    cluster,
    coordinator,
    reporter,
    subscription,
    onFatal,
    instanceId: null,
    assignor: 'range',
    transactional: false,
    sessionTimeoutMs,
    rebalanceTimeoutMs: 2 * sessionTimeoutMs,
  })
  return {
    join: signal => member.join(signal),
    async leave(timeoutMs) {
      // The coordinator may hold back its response to a join for a long time.
      coordinator.interrupt()
      await withDeadline(cluster.host.clock, timeoutMs, [], limit => member.leave(limit)).catch(() => {})
      coordinator.close()
    },
  }
}
