/** The first screen: health, the last hour, the groups that lag most, and the latest events. */
import { useRef } from 'preact/hooks'
import type { Health } from '../../server/http/cluster/types.ts'
import { Timeline } from '../chain/timeline.tsx'
import { byteRate, count, plural, rate, unknown } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { useOutdated } from '../core/outdated.ts'
import { href } from '../core/router.ts'
import { FindRecord } from '../records/find.tsx'
import { Page, Stat, Stats } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { Charts, useHistory } from './charts.tsx'
import { FirstRecord } from './first-record.tsx'
import { HealthCard } from './health.tsx'
import { LaggingGroups } from './lagging.tsx'

export function OverviewScreen() {
  const health = useApi<Health>('health', { everyMs: 3_000 })
  // Keep showing the getting-started commands after the first command has created a topic.
  const wasEmpty = useRef(false)
  wasEmpty.current ||= health.data?.topics === 0
  return (
    <Page title="Overview" actions={!!health.data?.topics && <FindRecord />}>
      <Loaded from={health}>
        {data => (
          <>
            <HealthCard
              {...data}
              nodeCount={data.nodes?.total ?? null}
              action={
                data.status !== 'healthy' && data.scope === 'cluster' && <a href={href(['cluster'])}>See the nodes</a>
              }
            />
            {wasEmpty.current && <FirstRecord {...data} />}
            {data.topics > 0 && <Traffic {...data} />}
          </>
        )}
      </Loaded>
    </Page>
  )
}

function Traffic({ topics, partitions, nodes, problems }: Health) {
  const history = useHistory()
  const current = history.data?.current
  // Without a current controller the count of live nodes is stale, because only the controller detects that a node is
  // down.
  const isStale = useOutdated() || problems.some(({ code }) => code === 'NO_QUORUM' || code === 'METADATA_BEHIND')
  const note = current === null && 'not reported by every node'
  return (
    <>
      <Stats>
        <Stat label="Topics" value={count(topics)} note={plural(partitions, 'partition')} />
        {nodes !== null && nodes.total > 1 && (
          <Stat
            label="Nodes up"
            value={`${isStale ? unknown : nodes.up} of ${nodes.total}`}
            note={isStale && 'not known now'}
            tone={isStale || nodes.up < nodes.total ? 'bad' : undefined}
          />
        )}
        <Stat label="Records produced" value={rate(current?.recordsIn)} note={note} />
        <Stat label="Bytes produced" value={byteRate(current?.bytesIn)} note={note} />
        <Stat label="Bytes fetched" value={byteRate(current?.bytesOut)} note={note} />
      </Stats>
      <Loaded from={history}>{data => <Charts history={data} />}</Loaded>
      <div class="columns overview-lists">
        <LaggingGroups />
        <Timeline eventsMax={6} />
      </div>
    </>
  )
}
