/** A table that sorts and pages the rows that it is given. */
import { type ComponentChildren, Fragment } from 'preact'
import { useState } from 'preact/hooks'
import { count } from '../core/format.ts'
import { setQuery, usePlace } from '../core/router.ts'
import { Button } from './button.tsx'
import { Icon } from './icon.tsx'
import { classes } from './text.tsx'

export interface Column<Row> {
  readonly id: string
  readonly label: string
  readonly cell: (row: Row) => ComponentChildren
  /** Makes the column sortable. Rows with a null value come last. */
  readonly sortBy?: (row: Row) => string | number | null | undefined
  /** Right-aligns the column, and sorts it in descending order first. */
  readonly numeric?: boolean
  /** Left out on a narrow screen. */
  readonly wideOnly?: boolean
  /** Takes the remaining width, and clips what does not fit. */
  readonly grow?: boolean
  /** Shows the label only to screen readers, for example for a column of buttons. */
  readonly hideLabel?: boolean
}

export interface TableProps<Row> {
  readonly label: string
  readonly columns: readonly Column<Row>[]
  readonly rows: readonly Row[]
  readonly rowKey: (row: Row) => string | number
  /** The default sort order: a column's id, prefixed with a minus for descending order. */
  readonly sort?: string
  readonly pageSize?: number
  /**
   * Keeps the sort order and page in the URL, as `<prefix>sort` and `<prefix>page`. A screen's main table uses the
   * empty prefix.
   */
  readonly urlPrefix?: string
  /** Shown instead of the table if there are no rows. */
  readonly empty?: ComponentChildren
  /**
   * Called when a row is clicked. It works only with a mouse, so a cell must also offer the same action as a link or
   * button.
   */
  readonly onRowClick?: (row: Row) => void
  /** Renders content below a row, across all columns, unless it returns null. */
  readonly detail?: (row: Row) => ComponentChildren
  readonly rowClass?: (row: Row) => string | undefined
}

export function Table<Row>(props: TableProps<Row>) {
  const { label, columns, rows, rowKey, pageSize = 50, empty, onRowClick, detail, rowClass } = props
  const [view, setView] = useView(props.urlPrefix)
  if (rows.length === 0 && empty) return <>{empty}</>
  const sort = view.sort ?? props.sort ?? ''
  const pages = Math.max(Math.ceil(rows.length / pageSize), 1)
  const page = Math.min(view.page, pages)
  const from = pages === 1 ? 0 : (page - 1) * pageSize
  const shown = sorted(rows, columns, sort).slice(from, from + pageSize)
  const turnTo = (next: number) => setView({ ...view, page: next })
  const click = (row: Row, { target }: MouseEvent) => {
    const isOnControl = (target as Element).closest('a, button, input, select, label, dialog') !== null
    if (!isOnControl && getSelection()?.isCollapsed !== false) onRowClick?.(row)
  }
  return (
    <div class="table">
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll a wide table */}
      <section class="table-scroll" aria-label={`${label}, table`} tabIndex={0}>
        <table aria-label={label}>
          <thead>
            <tr>
              {columns.map(column => (
                <Heading key={column.id} column={column} sort={sort} onSort={sort => setView({ sort, page: 1 })} />
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map(row => {
              const more = detail?.(row)
              return (
                <Fragment key={rowKey(row)}>
                  <tr
                    class={classes(onRowClick && 'clickable', !!more && 'open', rowClass?.(row))}
                    onClick={event => click(row, event)}
                  >
                    {columns.map(column => (
                      <td key={column.id} class={classOf(column)}>
                        {column.cell(row)}
                      </td>
                    ))}
                  </tr>
                  {more && (
                    <tr class="detail">
                      <td colSpan={columns.length}>{more}</td>
                    </tr>
                  )}
                </Fragment>
              )
            })}
          </tbody>
        </table>
      </section>
      {pages > 1 && (
        <Pager
          onPrevious={page > 1 ? () => turnTo(page - 1) : null}
          onNext={page < pages ? () => turnTo(page + 1) : null}
        >
          {count(from + 1)}–{count(from + shown.length)} of {count(rows.length)}
        </Pager>
      )}
    </div>
  )
}

export interface PagerProps {
  readonly onPrevious: (() => void) | null
  readonly onNext: (() => void) | null
  readonly children?: ComponentChildren
}

/** The buttons for the previous and next page. Also used outside `Table`, for lists that the broker pages. */
export function Pager({ onPrevious, onNext, children }: PagerProps) {
  return (
    <div class="pager">
      <span class="muted">{children}</span>
      <Button small icon="left" label="Previous page" disabled={!onPrevious} onClick={() => onPrevious?.()} />
      <Button small icon="right" label="Next page" disabled={!onNext} onClick={() => onNext?.()} />
    </div>
  )
}

function Heading<Row>(props: { column: Column<Row>; sort: string; onSort: (sort: string) => void }) {
  const { column, sort, onSort } = props
  const { id, label, numeric, sortBy, hideLabel } = column
  const order = sort === id ? 'ascending' : sort === `-${id}` ? 'descending' : undefined
  const descendsNext = order === undefined ? numeric : order === 'ascending'
  return (
    <th scope="col" class={classOf(column)} aria-sort={order}>
      {sortBy ? (
        <button type="button" onClick={() => onSort(descendsNext ? `-${id}` : id)}>
          {label}
          {order && <Icon name={order === 'ascending' ? 'up' : 'down'} />}
        </button>
      ) : (
        <span class={hideLabel ? 'sr-only' : undefined}>{label}</span>
      )}
    </th>
  )
}

const classOf = <Row,>({ numeric, wideOnly, grow }: Column<Row>) =>
  classes(numeric && 'numeric', wideOnly && 'wide-only', grow && 'grow')

interface View {
  readonly sort: string | null
  readonly page: number
}

function useView(prefix: string | undefined): [View, (view: View) => void] {
  const local = useState<View>({ sort: null, page: 1 })
  const { query } = usePlace()
  if (prefix === undefined) return local
  return [
    { sort: query.get(`${prefix}sort`), page: Math.max(Math.floor(Number(query.get(`${prefix}page`))) || 1, 1) },
    ({ sort, page }) => setQuery({ [`${prefix}sort`]: sort, [`${prefix}page`]: page > 1 && page }),
  ]
}

const collator = new Intl.Collator('en', { numeric: true })

function sorted<Row>(rows: readonly Row[], columns: readonly Column<Row>[], sort: string): readonly Row[] {
  const sortBy = columns.find(({ id }) => id === sort.replace(/^-/, ''))?.sortBy
  if (sortBy === undefined) return rows
  const sign = sort.startsWith('-') ? -1 : 1
  return rows.toSorted((one, other) => {
    const a = sortBy(one)
    const b = sortBy(other)
    if (a == null || b == null) return Number(a == null) - Number(b == null)
    return sign * (typeof a === 'number' && typeof b === 'number' ? a - b : collator.compare(String(a), String(b)))
  })
}
