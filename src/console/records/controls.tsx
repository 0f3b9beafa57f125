/** The search box and the filters above the records. All of them write to the URL. */
import { useEffect, useRef, useState } from 'preact/hooks'
import { dateTime, zoneAt } from '../core/format.ts'
import { setQuery, usePlace } from '../core/router.ts'
import { Button } from '../ui/button.tsx'
import { Checkbox, Input, SearchBox, Select } from '../ui/form.tsx'

const typingMs = 350

/** Debounces an input field: passes the typed text to `onCommit` after a pause, or at once on submit. */
function useTyped(value: string, onCommit: (text: string) => void) {
  const [text, setText] = useState(value)
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined)
  useEffect(() => setText(value), [value])
  useEffect(() => () => clearTimeout(timer.current), [])
  const commit = (typed: string) => {
    clearTimeout(timer.current)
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

export function SearchControls({ label }: { readonly label: string }) {
  const { query } = usePlace()
  const typed = useTyped(query.get('q') ?? '', q => setFilter({ q }))
  const toggle = (name: string, text: string, title: string) => (
    <Button label={title} pressed={query.has(name)} onClick={() => setFilter({ [name]: !query.has(name) && 1 })}>
      <span class="mono">{text}</span>
    </Button>
  )
  return (
    <div class="records-search">
      <SearchBox label={label} {...typed} />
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

type Start = 'edge' | 'time' | 'offset'

export function FilterControls() {
  const { query } = usePlace()
  const order = query.get('order') === 'oldest' ? 'oldest' : 'newest'
  const start: Start = query.has('time') ? 'time' : query.has('offset') ? 'offset' : 'edge'
  const starts = [
    ['edge', order === 'newest' ? 'From the end' : 'From the start'],
    ['time', 'From a time'],
    ['offset', 'From an offset'],
  ] as const
  const setStart = (next: Start) => {
    const time = Math.floor(Date.now() / 1000) * 1000 - (order === 'oldest' ? 3_600_000 : 0)
    // Switch to oldest first, because reading backward from offset 0 would show only one record.
    const ofOffset = next === 'offset' && { offset: 0, order: 'oldest' }
    setFilter({ live: null, offset: null, time: next === 'time' && time, ...ofOffset })
  }
  const partition = useTyped(query.get('partition') ?? '', text => setFilter({ partition: text }))
  const offset = useTyped(query.get('offset') ?? '', text => text !== '' && setFilter({ offset: text }))
  const timeMs = Number(query.get('time'))
  const time = useTyped(dateTime(timeMs).split(' ', 2).join('T'), text => {
    const ms = new Date(text).getTime()
    if (ms >= 0) setFilter({ time: ms })
  })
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
      {start === 'time' && <Input label="Time" hideLabel type="datetime-local" step={1} {...time} />}
      {start === 'time' && <span class="muted">{zoneAt(timeMs)}</span>}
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
