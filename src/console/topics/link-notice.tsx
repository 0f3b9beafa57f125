/** Tells that a topic is a linked copy, how far it is behind its source, and whether the link is dead. */
import type { TopicDetails } from '../../services/gateway/admin/types.ts'
import { duration, plural } from '../core/format.ts'
import { Notice } from '../ui/state.tsx'

/** As in the health report. */
const silentMsMax = 60_000
const reasonsMax = 3

export function LinkNotice({ link }: { readonly link: NonNullable<TopicDetails['link']> }) {
  const { state, sourceClusterId, lag, silentMs, stopped } = link
  if (state === 'promoted') return null
  if (state === 'promoting')
    return <Notice title="This copy is being promoted">It accepts producers afterwards.</Notice>
  const isSilent = silentMs !== null && silentMs > silentMsMax
  return (
    <Notice
      tone={stopped.length > 0 ? 'bad' : isSilent ? 'warning' : 'info'}
      title={`Linked to cluster ${sourceClusterId}`}
    >
      {lag === null ? 'The lag is unknown.' : `${plural(lag, 'record')} behind.`}
      {silentMs !== null && ` Last copy ${duration(silentMs)} ago.`} The topic accepts producers after its promotion.
      {stopped.slice(0, reasonsMax).map(({ partition, reason }) => (
        <div key={partition}>
          Partition {partition} has stopped: {reason}
        </div>
      ))}
    </Notice>
  )
}
