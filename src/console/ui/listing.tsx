/**
 * Helpers for the topic and group lists, which the broker filters, sorts and pages. The filter, sort order and page are
 * kept in the URL.
 */
import { count } from '../core/format.ts'
import { type Loading, useSummary } from '../core/load.ts'
import { type Query, setQuery, usePlace } from '../core/router.ts'
import { SearchBox } from './form.tsx'
import { type Column, Pager } from './table.tsx'

export const everyMs = 5_000
const rowsPerPage = 50

/**
 * A `sortBy` for a column that the broker sorts. The column becomes sortable, but the browser keeps the rows in the
 * broker's order.
 */
export const sortedByNode = () => 0

export function usePage(pageSize = rowsPerPage): { readonly skip: number; readonly limit: number } {
  const page = Number(usePlace().query.get('page'))
  return { skip: Number.isInteger(page) && page > 1 && page < 1e9 ? (page - 1) * pageSize : 0, limit: pageSize }
}

export function useListing<T, Row>(of: 'topics' | 'groups', columns: readonly Column<Row>[], more: Query): Loading<T> {
  const { query } = usePlace()
  const asked = query.get('sort')
  const sort = columns.some(({ id, sortBy }) => sortBy && (asked === id || asked === `-${id}`)) ? asked : null
  return useSummary<T>([of], { contains: query.get('q'), sort, ...more, ...usePage() }, { everyMs, keep: true })
}

export function Filter({ label }: { readonly label: string }) {
  const value = usePlace().query.get('q') ?? ''
  return <SearchBox label={label} value={value} onChange={q => setQuery({ q, page: null })} />
}

export function Pages({ total, pageSize = rowsPerPage }: { readonly total: number; readonly pageSize?: number }) {
  const { skip } = usePage(pageSize)
  if (total <= pageSize && skip === 0) return null
  const page = skip / pageSize + 1
  const turnTo = (next: number) => () => setQuery({ page: next > 1 && next }, { push: true })
  return (
    <Pager
      onPrevious={page > 1 ? turnTo(Math.min(page - 1, Math.ceil(total / pageSize))) : null}
      onNext={skip + pageSize < total ? turnTo(page + 1) : null}
    >
      {skip < total ? `${count(skip + 1)}–${count(Math.min(skip + pageSize, total))}` : 'None'} of {count(total)}
    </Pager>
  )
}
