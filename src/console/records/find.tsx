/**
 * Search for a record by its text across all topics: the search screen, and a search box for other screens that leads
 * to it.
 */
import { useEffect, useMemo, useState } from 'preact/hooks'
import { refreshes } from '../core/api.ts'
import { percent, plural } from '../core/format.ts'
import { useObservable } from '../core/observable.ts'
import { href, navigate, type Query, usePlace } from '../core/router.ts'
import { visible } from '../core/visible-text.ts'
import { Meter } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { SearchBox } from '../ui/form.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Empty, Notice, ProblemNotice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { SearchControls } from './controls.tsx'
import { filterIn, idOf } from './filter.ts'
import { RecordList } from './list.tsx'
import { AllTopicsSearch, type TopicSearch } from './search-all.ts'

const label = 'Find a record by its text'

export function FindRecord() {
  const [q, setText] = useState('')
  return <SearchBox label={label} value={q} onChange={setText} onSubmit={() => navigate(href(['search'], { q }))} />
}

export function SearchScreen() {
  const { query } = usePlace()
  const { selection, isSearch } = filterIn('', query)
  const searches = useObservable(refreshes)
  useEffect(() => document.querySelector<HTMLElement>('.records-search input')?.focus(), [])
  return (
    <Page title="Search" subtitle="Keys, values and headers of all topics, newest records first">
      <SearchControls label={label} />
      {isSearch ? (
        <Results key={JSON.stringify([selection, searches])} search={selection} inUrl={Object.fromEntries(query)} />
      ) : (
        <Card>
          <Empty icon="search" title="Type any part of a record">
            An order number, an address or a word will do. The broker searches compressed and binary records too.
          </Empty>
        </Card>
      )}
    </Page>
  )
}

function Results({ search, inUrl }: { readonly search: Query; readonly inUrl: Query }) {
  const all = useMemo(() => new AllTopicsSearch(search), [])
  useEffect(() => {
    all.run()
    return () => all.stop()
  }, [])
  const { topics, scanned, isRunning, problem } = useObservable(all.state)
  const open = topics?.filter(({ isOver }) => !isOver) ?? []
  const found = topics?.filter(({ records }) => records.length > 0) ?? []
  const failed = topics?.filter(topic => topic.problem !== null) ?? []
  const share = scanned / Math.max(scanned + open.reduce((sum, { left }) => sum + left, 0), 1)
  const isWhole = topics !== null && open.length === 0
  return (
    <>
      <div class="records-status bare">
        <span role="status" aria-busy={isRunning}>
          {topics === null ? 'Searching…' : `Found in ${found.length} of ${plural(topics.length, 'topic')}`}
        </span>
        <span class="muted">{plural(scanned, 'record')} searched</span>
        {!isWhole && <Meter value={share} label={`${percent(share)} searched`} />}
        {!isWhole && problem === null && (
          <Button small onClick={() => (isRunning ? all.stop() : all.run())}>
            {isRunning ? 'Cancel' : 'Continue'}
          </Button>
        )}
      </div>
      <ProblemNotice problem={problem} onRetry={() => all.run()} />
      {failed.length > 0 && (
        <Notice tone="warning" title={`${plural(failed.length, 'topic')} could not be searched in full`}>
          {failed.slice(0, 5).map(({ name, problem }) => (
            <div key={name}>
              <Text value={`${name}: ${problem}`} />
            </div>
          ))}
        </Notice>
      )}
      {found.map(topic => (
        <TopicMatches key={topic.name} topic={topic} inUrl={inUrl} />
      ))}
      {isWhole && found.length === 0 && (
        <Card>
          <Empty icon="search" title="No record matches">
            {topics.length === 0 ? 'There are no topics yet.' : 'Try a shorter text.'}
          </Empty>
        </Card>
      )}
    </>
  )
}

function TopicMatches({ topic: { name, records, left }, inUrl }: { topic: TopicSearch; inUrl: Query }) {
  const inTopic = (more: Query = {}) => href(['topics', name, 'records'], { ...inUrl, ...more })
  const link = (
    <a href={inTopic()} aria-label={`${left > 0 ? 'More' : 'Open'} in ${visible(name)}`}>
      {left > 0 ? 'More' : 'Open'} in <Text value={name} max={30} />
    </a>
  )
  return (
    <Card flush title={<Text value={name} />} actions={link}>
      <RecordList
        label={`Matches in ${visible(name)}`}
        topic={name}
        records={records}
        onOpen={record => navigate(inTopic({ record: idOf(record) }))}
      />
    </Card>
  )
}
