/** The timeline of rolls, failovers and node changes, newest first. */
import type { Timeline as Events, TimelineEvent } from '../../server/http/cluster/types.ts'
import { apiPath } from '../core/api.ts'
import { clockTime, dateTime, zoneAt } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { useParam } from '../core/router.ts'
import type { Tone } from '../ui/badge.tsx'
import { Segmented } from '../ui/form.tsx'
import { Card } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { eventText } from './words.ts'

const tones: Partial<Record<TimelineEvent['kind'], Tone>> = {
  failover: 'bad',
  down: 'bad',
  lost: 'bad',
  recovery: 'warning',
  draining: 'warning',
  joined: 'good',
  started: 'good',
  returned: 'good',
  controller: 'info',
  handover: 'info',
}

const filters = [
  ['all', 'All'],
  ['changes', 'Without rolls'],
] as const

export interface TimelineProps {
  readonly topic?: string | undefined
  readonly eventsMax: number
}

export function Timeline({ topic, eventsMax }: TimelineProps) {
  const timeline = useApi<Events>(apiPath(['timeline'], { topic }), { everyMs: 3_000 })
  const [filter, setFilter] = useParam('events', 'all')
  const isShown = ({ kind }: TimelineEvent) => filter === 'all' || (kind !== 'roll' && kind !== 'replicas')
  return (
    <Card
      title="Timeline"
      subtitle={`Times in ${zoneAt()}`}
      actions={<Segmented label="Events" options={filters} value={filter} onChange={setFilter} />}
    >
      <Loaded from={timeline}>{({ events }) => <List events={events.filter(isShown).slice(0, eventsMax)} />}</Loaded>
    </Card>
  )
}

const day = new Intl.DateTimeFormat('en-US', { month: 'short', day: 'numeric' })

function List({ events }: { readonly events: readonly TimelineEvent[] }) {
  if (events.length === 0) return <p class="muted">Nothing has happened yet.</p>
  const today = new Date().toDateString()
  return (
    <ol class="timeline">
      {events.map(event => (
        <li class={`tone-${tones[event.kind] ?? 'neutral'}`}>
          <time title={dateTime(event.atMs)}>
            {new Date(event.atMs).toDateString() === today ? clockTime(event.atMs) : day.format(event.atMs)}
          </time>
          <span>
            {eventText(event)}
            {'topics' in event && (
              <span class="muted">
                {' ('}
                <Text value={event.topics.join(', ')} max={120} />
                {event.topicCount > event.topics.length && ` and ${event.topicCount - event.topics.length} more`})
              </span>
            )}
          </span>
        </li>
      ))}
    </ol>
  )
}
