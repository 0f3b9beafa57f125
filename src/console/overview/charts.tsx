/** Charts of the last hour's rates and lag, for the cluster or for one topic. */
import type { History, Series } from '../../server/http/cluster/types.ts'
import { nodesText } from '../chain/words.ts'
import { apiPath } from '../core/api.ts'
import { byteRate, compact, rate } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { Chart } from '../ui/chart.tsx'
import { Card } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'

export const useHistory = (topic?: string) => useApi<History>(apiPath(['history'], { topic }), { everyMs: 5_000 })

export function TrafficCharts({ topic }: { readonly topic: string }) {
  return <Loaded from={useHistory(topic)}>{history => <Charts history={history} />}</Loaded>
}

/** The minimum number of time steps in a chart, even if the broker has just started. */
const stepsMin = 12

export function Charts({ history }: { readonly history: History }) {
  const { fromMs, stepMs, missing, current, recordsIn } = history
  // Leave out the newest sample if it is null, because not every node may have recorded that interval yet.
  const end = recordsIn.length - (recordsIn.at(-1) === null || history.lag.at(-1) === null ? 1 : 0)
  const known = recordsIn.findIndex(value => value !== null)
  const first = Math.min(known < 0 ? end : known, end - stepsMin)
  const shown = (series: Series) => series.slice(first, end)
  const timesMs = shown(recordsIn).map((_, i) => fromMs + (first + i + 1) * stepMs)
  const untilNow = { timesMs: [...timesMs, fromMs + (recordsIn.length + 0.5) * stepMs], shaded: missing }
  const rates = (name: 'recordsIn' | 'bytesIn' | 'bytesOut') => [...shown(history[name]), current?.[name] ?? null]
  const incomplete = [...new Set(missing.map(({ node }) => node))].sort((a, b) => a - b)
  return (
    <>
      <div class="columns overview-charts">
        <Card title="Records">
          <Chart
            label="Records per second"
            {...untilNow}
            format={rate}
            series={[{ label: 'Produced', values: rates('recordsIn') }]}
          />
        </Card>
        <Card title="Bytes">
          <Chart
            label="Bytes per second"
            {...untilNow}
            format={byteRate}
            series={[
              { label: 'Produced', values: rates('bytesIn') },
              { label: 'Fetched', values: rates('bytesOut') },
            ]}
          />
        </Card>
        <Card title="Consumer lag">
          <Chart
            label="Lag of consumer groups in records"
            timesMs={timesMs}
            shaded={missing}
            format={compact}
            series={[{ label: 'Records', values: shown(history.lag), color: 'var(--series-3)' }]}
          />
        </Card>
      </div>
      {incomplete.length > 0 && (
        <p class="muted small">
          In the shaded times, the part of {nodesText(incomplete)} is not known, so the true values may be higher. A
          node keeps its last hour in memory.
        </p>
      )}
    </>
  )
}
