/** The search box and the filters above the records. All of them write to the URL. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { refresh } from '../core/api.ts'
import { dateTime, zoneAt } from '../core/format.ts'
import { place, setQuery, usePlace } from '../core/router.ts'
import { Button } from '../ui/button.tsx'
import { Checkbox, Input, SearchBox, Select } from '../ui/form.tsx'
import { rangeIn, type TimeRange } from './filter.ts'

const typingMs = 350

/** Debounces an input field: passes the typed text to `onCommit` after a pause, or at once on submit. */
function useTyped(value: string, onCommit: (text: string) => void) {
  const [text, setText] = useState(value)
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined)
  // A committed text comes back through the URL, and must not replace what the user has typed since.
  useLayoutEffect(() => {
    if (timer.current === undefined) setText(value)
  }, [value])
  useEffect(() => () => clearTimeout(timer.current), [])
  const commit = (typed: string) => {
    clearTimeout(timer.current)
    timer.current = undefined
    onCommit(typed)
  }
  const onChange = (typed: string) => {
    setText(typed)
    clearTimeout(timer.current)
    timer.current = setTimeout(() => commit(typed), typingMs)
  }
  return { value: text, onChange, onSubmit: () => commit(text) }
}

/** Changes the record filter in the URL, and collapses the record whose details are expanded. */
export const setFilter: typeof setQuery = changes => setQuery({ record: null, ...changes })

/** A new search begins at the topic's end, and not at the position of the record that a link has opened. */
export function setSearch(changes: { readonly q: string } | { readonly where: string }): void {
  const { query } = place.value
  const isNew = !query.has('q') && !query.has('where') && Object.values(changes).join() !== ''
  const ofLink = query.has('offset') && { offset: null, partition: null }
  setFilter({ ...(isNew && ofLink), ...changes })
}

export function SearchControls({ label }: { readonly label: string }) {
  const { query } = usePlace()
  const typed = useTyped(query.get('q') ?? '', q => setSearch({ q }))
  const onSubmit = () => (typed.value === query.get('q') ? refresh() : typed.onSubmit())
  const toggle = (name: string, text: string, title: string) => (
    <Button label={title} pressed={query.has(name)} onClick={() => setFilter({ [name]: !query.has(name) && 1 })}>
      <span class="mono">{text}</span>
    </Button>
  )
  return (
    <div class="records-search">
      <SearchBox label={label} {...typed} onSubmit={onSubmit} />
      {toggle('case', 'Aa', 'Aa: match case')}
      {toggle('pattern', '.*', '.*: regular expression (RE2)')}
    </div>
  )
}

const orders = [
  ['newest', 'Newest first'],
  ['oldest', 'Oldest first'],
] as const

const fields = [
  ['', 'In all fields'],
  ['key', 'In keys'],
  ['value', 'In values'],
  ['headers', 'In headers'],
] as const

type Start = 'edge' | 'range' | 'time' | 'offset'

/** Reads the other end from the URL, which may have changed during the pause in typing. */
function setRange(changes: Partial<TimeRange>): void {
  const { fromMs, toMs } = { ...rangeIn(place.value.query), ...changes }
  setFilter({ range: `${fromMs ?? ''}-${toMs ?? ''}` })
}

export function FilterControls() {
  const { query } = usePlace()
  const order = query.get('order') === 'oldest' ? 'oldest' : 'newest'
  const start: Start = (['range', 'time', 'offset'] as const).find(name => query.has(name)) ?? 'edge'
  const starts = [
    ['edge', order === 'newest' ? 'From the end' : 'From the start'],
    ['range', 'In a time range'],
    ['time', 'Jump to a time'],
    ['offset', 'From an offset'],
  ] as const
  const setStart = (next: Start) => {
    const nowMs = Math.floor(Date.now() / 1000) * 1000
    const hourAgoMs = nowMs - 3_600_000
    const time = next === 'time' && (order === 'oldest' ? hourAgoMs : nowMs)
    // Switch to oldest first, because reading backward from offset 0 would show only one record.
    const ofOffset = next === 'offset' && { offset: 0, order: 'oldest' }
    setFilter({ live: null, offset: null, time, range: next === 'range' && `${hourAgoMs}-`, ...ofOffset })
  }
  const partition = useTyped(query.get('partition') ?? '', text => setFilter({ partition: text }))
  const offset = useTyped(query.get('offset') ?? '', text => text !== '' && setFilter({ offset: text }))
  const { fromMs, toMs } = rangeIn(query)
  return (
    <div class="toolbar records-filters">
      <Select
        label="Order"
        hideLabel
        options={orders}
        value={order}
        onChange={next => setFilter({ order: next === 'oldest' && next, live: null })}
      />
      <Select<Start> label="Start" hideLabel options={starts} value={start} onChange={setStart} />
      {start === 'time' && (
        <TimeInput
          label="Time"
          ms={Number(query.get('time'))}
          onChange={time => time !== null && setFilter({ time })}
        />
      )}
      {start === 'range' && (
        <>
          <TimeInput label="From" ms={fromMs} onChange={fromMs => setRange({ fromMs })} />
          <span class="muted">to</span>
          <TimeInput label="To" ms={toMs} onChange={toMs => setRange({ toMs })} />
        </>
      )}
      {start === 'offset' && <Input label="Offset" hideLabel type="number" min={0} {...offset} />}
      <Input label="Partitions, as in 0,2,5-9" hideLabel placeholder="All partitions" {...partition} />
      {query.has('q') && (
        <Select
          label="Fields to search"
          hideLabel
          options={fields}
          value={(query.get('in') ?? '') as ''}
          onChange={(next: (typeof fields)[number][0]) => setFilter({ in: next })}
        />
      )}
      <Checkbox label="Integer keys" value={query.has('integers')} onChange={on => setQuery({ integers: on && 1 })} />
      <Checkbox
        label="Hide aborted"
        value={query.has('aborted')}
        onChange={on => setFilter({ aborted: on && 'hide' })}
      />
    </div>
  )
}

interface TimeInputProps {
  readonly label: string
  readonly ms: number | null
  readonly onChange: (ms: number | null) => void
}

function TimeInput({ label, ms, onChange }: TimeInputProps) {
  const typed = useTyped(ms === null ? '' : dateTime(ms).split(' ', 2).join('T'), text => {
    const typedMs = new Date(text).getTime()
    if (text === '' || typedMs >= 0) onChange(text === '' ? null : typedMs)
  })
  return (
    <>
      <Input label={label} hideLabel type="datetime-local" step={1} {...typed} />
      {ms !== null && <span class="muted">{zoneAt(ms)}</span>}
    </>
  )
}
