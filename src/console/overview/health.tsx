/** The health card: a one-sentence summary, then each problem and each note. */
import type { ComponentChildren } from 'preact'
import type { Finding, HealthStatus } from '../../server/http/cluster/types.ts'
import { unreachableSinceMs } from '../core/api.ts'
import { sentence } from '../core/format.ts'
import { useObservable } from '../core/observable.ts'
import { lacksController } from '../core/outdated.ts'
import { Icon } from '../ui/icon.tsx'
import { Text } from '../ui/text.tsx'

const looks = {
  healthy: { tone: 'good', title: 'Healthy' },
  degraded: { tone: 'warning', title: 'Degraded' },
  failing: { tone: 'bad', title: 'Failing' },
  unknown: { tone: 'neutral', title: 'Not known' },
} as const

export interface HealthProps {
  readonly status: HealthStatus
  readonly problems: readonly Finding[]
  readonly notes: readonly Finding[]
  /** Null for a user who may not describe the cluster. */
  readonly nodeCount: number | null
  readonly action?: ComponentChildren
}

export function HealthCard({ status, problems, notes, nodeCount, action }: HealthProps) {
  const isUnreachable = useObservable(unreachableSinceMs) !== null
  // A node without a controller soon reports a problem itself, which says more.
  const isUnknown = (useObservable(lacksController) && status === 'healthy') || isUnreachable
  const { tone, title } = looks[isUnknown ? 'unknown' : status]
  return (
    <section class={`health tone-${tone}`} aria-label="Health">
      <span class="health-icon">
        <Icon name={tone === 'neutral' ? 'info' : tone} />
      </span>
      <div class="health-text">
        <div role="status">
          <h2>{title}</h2>
          <p class="muted">{isUnknown ? `The last report was “${status}”.` : summaryOf(status, nodeCount)}</p>
        </div>
        {problems.length + notes.length > 0 && (
          <ul>
            {[...problems, ...notes].map((finding, i) => (
              <li class={i < problems.length ? undefined : 'muted'}>
                {sentence(finding.message)
                  .split(/`([^`]+)`/)
                  .map((part, at) => (
                    <Text value={part} mono={at % 2 === 1} />
                  ))}
              </li>
            ))}
          </ul>
        )}
      </div>
      {action}
    </section>
  )
}

function summaryOf(status: HealthStatus, nodeCount: number | null): string {
  if (status === 'failing') return 'Some records cannot be written or read.'
  if (status === 'degraded') return 'Clients can write and read, but something needs attention.'
  if (nodeCount === null) return 'Every partition that you may see has a leader and all its replicas.'
  if (nodeCount === 1) return 'The broker is up and serves every partition.'
  return `All ${nodeCount} nodes are up, every partition has a leader, and no replica is missing.`
}
