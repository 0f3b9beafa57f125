/** The filter of the records tab: parsed from the URL, and converted to API parameters. */
import type { PageRecord } from '../../services/gateway/browse/types.ts'
import { href, type Query } from '../core/router.ts'
import { columnsIn } from './fields.ts'

export type Direction = 'older' | 'newer'

export interface Filter {
  readonly topic: string
  /** The search, the time range and the partitions, as parameters of the API. */
  readonly selection: Query
  /** The fields of the value that the list shows instead of the value. */
  readonly columns: readonly string[]
  /** The offset or time of the first page, as parameters of the API. */
  readonly start: Query
  /** The direction in which the list runs from top to bottom. */
  readonly direction: Direction
  readonly isSearch: boolean
  readonly isLive: boolean
}

export function filterIn(topic: string, query: URLSearchParams): Filter {
  const typed = query.get('q') ?? ''
  // A pasted text often has a space at one end.
  const search = query.has('pattern') ? typed : typed.trim()
  const { fromMs, toMs } = rangeIn(query)
  const isLive = query.has('live')
  const how = { match: query.has('pattern') && 'pattern', case: query.has('case') && 'match', in: query.get('in') }
  return {
    topic,
    selection: {
      partitions: query.get('partition')?.replace(/\s/g, ''),
      aborted: query.get('aborted'),
      where: query.get('where'),
      sinceMs: fromMs,
      // The fields take whole seconds, and the last one belongs to the range.
      untilMs: toMs === null ? null : toMs + 999,
      ...(search !== '' && { search, ...how }),
    },
    columns: columnsIn(topic, query),
    start: isLive ? {} : { offset: query.get('offset'), timeMs: query.get('time') },
    direction: query.get('order') === 'oldest' && !isLive ? 'newer' : 'older',
    isSearch: search !== '' || Boolean(query.get('where')) || query.has('range'),
    isLive,
  }
}

/** Null leaves that end open. */
export interface TimeRange {
  readonly fromMs: number | null
  readonly toMs: number | null
}

export function rangeIn(query: URLSearchParams): TimeRange {
  const [, from, to] = /^(\d*)-(\d*)$/.exec(query.get('range') ?? '') ?? []
  return { fromMs: from ? Number(from) : null, toMs: to ? Number(to) : null }
}

export const orderOf = (direction: Direction) => (direction === 'older' ? 'newest' : 'oldest')

export type RecordPlace = Pick<PageRecord, 'partition' | 'offset'>

export const idOf = ({ partition, offset }: RecordPlace): string => `${partition}:${offset}`

export function placeIn(id: string | null): RecordPlace | null {
  const found = /^(\d{1,9}):(\d{1,15})$/.exec(id ?? '')
  return found && { partition: Number(found[1]), offset: Number(found[2]) }
}

/** A link that opens the record at the top of its partition's list, so that its neighbours are a click away. */
export function recordHref(topic: string, place: RecordPlace): string {
  return href(['topics', topic, 'records'], { partition: place.partition, offset: place.offset, record: idOf(place) })
}
