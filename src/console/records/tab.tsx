/** The records tab of a topic: a list that pages in both directions, searches, and follows new records. */
import { useEffect, useMemo, useState } from 'preact/hooks'
import type { PageRecord } from '../../services/gateway/browse/types.ts'
import { refreshes } from '../core/api.ts'
import { count, percent, plural, sentence } from '../core/format.ts'
import { useObservable } from '../core/observable.ts'
import { setQuery, usePlace } from '../core/router.ts'
import { Badge, Meter } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { Card } from '../ui/page.tsx'
import { Empty, Notice, ProblemNotice, Skeleton } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { FilterControls, SearchControls, setFilter } from './controls.tsx'
import { ExportDialog } from './export.tsx'
import { type FeedState, RecordListPager, recordsOf, sideOf } from './feed.ts'
import { FieldControls } from './field-controls.tsx'
import { type Direction, type Filter, filterIn, idOf, placeIn } from './filter.ts'
import { RecordList } from './list.tsx'
import { ProduceDialog } from './produce.tsx'
import { RecordView } from './record.tsx'

export function RecordsTab({ topic, mayProduce }: { readonly topic: string; readonly mayProduce: boolean | null }) {
  const { query } = usePlace()
  const filter = filterIn(topic, query)
  const feed = useMemo(() => new RecordListPager(filter), [JSON.stringify(filter)])
  useEffect(() => {
    feed.start()
    const unsubscribe = refreshes.subscribe(() => feed.start())
    return () => {
      unsubscribe()
      feed.stop()
    }
  }, [feed])
  const state = useObservable(feed.state)
  const [dialog, setDialog] = useState<'produce' | 'export' | null>(null)
  const openId = query.get('record')
  feed.isHeld = openId !== null
  const produceButton = mayProduce !== null && (
    <Button
      kind="primary"
      icon="send"
      changes
      needs={!mayProduce && 'Write on the topic'}
      onClick={() => setDialog('produce')}
    >
      Produce
    </Button>
  )

  if (state.problem?.status === 403) {
    return (
      <Card>
        <Empty icon="lock" title="You may not read these records" action={produceButton}>
          <Text value={`${sentence(state.problem.message)} ${sentence(state.problem.hint)}`} />
        </Empty>
        {dialog === 'produce' && <ProduceDialog topic={topic} onClose={() => setDialog(null)} />}
      </Card>
    )
  }
  const newestFirst = recordsOf(state)
  const records = filter.direction === 'older' ? newestFirst : newestFirst.toReversed()
  const highlight = query.has('pattern') ? undefined : query.get('q')?.trim()
  const linked = placeIn(openId)
  const isApart = state.chunks.length > 0 && !records.some(record => idOf(record) === openId)
  const toggleLive = () => setFilter({ live: !filter.isLive && 1, order: null, offset: null, time: null, range: null })
  const onOpen = (record: PageRecord) => setQuery({ record: openId !== idOf(record) && idOf(record) })
  const detail = (record: PageRecord) =>
    idOf(record) === openId && <RecordView topic={topic} place={record} highlight={highlight} />
  return (
    <div class="stack">
      <div class="records-controls">
        <div class="toolbar">
          <SearchControls label="Search keys, values and headers" />
          <div class="row push">
            <Button icon={filter.isLive ? 'pause' : 'play'} pressed={filter.isLive} onClick={toggleLive}>
              Live
            </Button>
            <Button icon="download" onClick={() => setDialog('export')}>
              Export
            </Button>
            {produceButton}
          </div>
        </div>
        <FilterControls />
        <FieldControls filter={filter} records={records} />
      </div>
      <Problems state={state} onRetry={() => feed.start()} />
      {linked !== null && isApart && (
        <Card
          title={`Partition ${linked.partition}, offset ${linked.offset}`}
          actions={<Button kind="quiet" small icon="close" label="Close" onClick={() => setQuery({ record: null })} />}
        >
          <RecordView key={openId} topic={topic} place={linked} highlight={highlight} />
        </Card>
      )}
      {(state.chunks.length > 0 || state.problem === null) && (
        <Card flush>
          <Status feed={feed} state={state} filter={filter} shown={records.length} />
          {records.length > 0 && (
            <RecordList
              label="Records"
              topic={topic}
              fields={filter.columns}
              records={records}
              onOpen={onOpen}
              detail={detail}
              openId={openId}
            />
          )}
          {records.length === 0 && <Nothing state={state} filter={filter} />}
          {records.length > 0 && <Foot feed={feed} state={state} filter={filter} />}
        </Card>
      )}
      {dialog === 'produce' && <ProduceDialog topic={topic} onClose={() => setDialog(null)} />}
      {dialog === 'export' && <ExportDialog filter={filter} onClose={() => setDialog(null)} />}
    </div>
  )
}

const listedMax = 5

function Problems({ state, onRetry }: { readonly state: FeedState; readonly onRetry: () => void }) {
  const { problem, unavailable, chunks } = state
  const unreadable = chunks.flatMap(chunk => chunk.unreadable)
  const [first] = unavailable
  const numbers = unavailable.slice(0, 20).map(({ partition }) => partition)
  return (
    <>
      <ProblemNotice problem={problem} onRetry={onRetry} />
      {first && (
        <Notice
          tone="warning"
          title={`The list lacks ${unavailable.length === 1 ? 'partition' : `${count(unavailable.length)} partitions:`} ${numbers.join(', ')}`}
          action={
            <Button small icon="retry" onClick={onRetry}>
              Try again
            </Button>
          }
        >
          <Text value={first.message} />
        </Notice>
      )}
      {unreadable.length > 0 && (
        <Notice tone="warning" title={`${plural(unreadable.length, 'batch', 'batches')} of records cannot be read`}>
          {unreadable.slice(0, listedMax).map(({ partition, offset, end, problem }) => (
            <div key={`${partition}:${offset}`}>
              Partition {partition}, offsets {offset} to {end - 1}: <Text value={problem} />
            </div>
          ))}
        </Notice>
      )}
    </>
  )
}

interface FeedProps {
  readonly feed: RecordListPager
  readonly state: FeedState
  readonly filter: Filter
}

const leftOf = (state: FeedState, direction: Direction) => sideOf(state, direction)?.offsets ?? 0

function Status({ feed, state, filter, shown }: FeedProps & { readonly shown: number }) {
  const { loading, scanned, isCancelled, skipped } = state
  const back = filter.direction === 'older' ? 'newer' : 'older'
  const left = leftOf(state, loading ?? filter.direction)
  const isSearching = filter.isSearch && loading !== null
  const share = scanned / Math.max(scanned + left, 1)
  const found = filter.isSearch ? `${plural(shown, 'match', 'matches')} in ${plural(scanned, 'record')}` : null
  const total = leftOf(state, 'older') + leftOf(state, 'newer') + shown
  return (
    <div class="records-status">
      {filter.isLive && (
        <Badge tone={feed.isHeld ? 'neutral' : 'good'} dot>
          {feed.isHeld ? 'Paused while a record is open' : 'Live'}
        </Badge>
      )}
      <span role="status" aria-busy={loading !== null} aria-live={filter.isLive ? 'off' : undefined}>
        {state.chunks.length === 0
          ? `${isCancelled ? 'Cancelled' : filter.isSearch ? 'Searching…' : 'Loading…'}`
          : (found ??
            (total > shown ? `${count(shown)} of about ${plural(total, 'record')}` : plural(shown, 'record')))}
      </span>
      {skipped > 0 && <span class="muted">{count(skipped)} came too fast to show</span>}
      {isSearching && <Meter value={share} label={`${percent(share)} searched`} />}
      {filter.isSearch && left > 0 && <span class="muted">{count(left)} left to search</span>}
      <span class="push" />
      {isSearching && (
        <Button small onClick={() => feed.cancel()}>
          Cancel
        </Button>
      )}
      {isCancelled && (
        <Button small icon="play" onClick={() => feed.more(filter.direction)}>
          Continue
        </Button>
      )}
      {!isSearching && !filter.isLive && leftOf(state, back) > 0 && (
        <Button small icon="up" busy={loading === back} onClick={() => feed.more(back)}>
          {filter.isSearch ? 'Search' : 'Load'} {back}
        </Button>
      )}
      {!isSearching && !filter.isLive && (
        <Button kind="quiet" small icon="retry" label="Reload" onClick={() => feed.start()} />
      )}
    </div>
  )
}

function Foot({ feed, state, filter }: FeedProps) {
  const { direction, isSearch } = filter
  const isAtEnd = leftOf(state, direction) === 0
  const isBusy = state.loading === direction
  return (
    <div class="records-foot">
      {isAtEnd ? (
        <span class="muted">No {direction} records</span>
      ) : (
        <Button small icon="down" busy={isBusy} onClick={() => feed.more(direction)}>
          {isSearch ? 'Search' : 'Load'} {direction}
        </Button>
      )}
      {isSearch && isBusy && (
        <>
          <span class="muted">{count(leftOf(state, direction))} left</span>
          <Button small label="Cancel the search" onClick={() => feed.cancel()}>
            Cancel
          </Button>
        </>
      )}
    </div>
  )
}

function Nothing({ state, filter }: Omit<FeedProps, 'feed'>) {
  if (state.loading !== null || (state.chunks.length === 0 && !state.isCancelled)) return <Skeleton />
  const isPartial = state.isCancelled || state.unavailable.length > 0 || state.problem !== null
  const { partitions, sinceMs, untilMs } = filter.selection
  const isNarrowed = [partitions, sinceMs, untilMs, ...Object.values(filter.start)].some(Boolean)
  if (filter.isSearch && isNarrowed && !isPartial) {
    const widen = () => setFilter({ partition: null, offset: null, time: null, range: null })
    return (
      <Empty
        icon="search"
        title="No match in this part of the topic"
        action={<Button onClick={widen}>Search the whole topic</Button>}
      />
    )
  }
  if (filter.isSearch) {
    return (
      <Empty icon="search" title={isPartial ? 'No match so far' : 'No record matches'}>
        {isPartial ? 'Not all records have been searched.' : 'Try a shorter text, or fewer filters.'}
      </Empty>
    )
  }
  if (isPartial) return <Empty icon="warning" title="No records could be read" />
  if (leftOf(state, 'older') + leftOf(state, 'newer') > 0) {
    return (
      <Empty title={`No ${filter.direction} records from here`}>
        Choose the other order, or a time range if timestamps are out of order.
      </Empty>
    )
  }
  return (
    <Empty title={filter.isLive ? 'Waiting for the first record' : 'No records yet'}>
      Produce one here, or from any Kafka client.
    </Empty>
  )
}
