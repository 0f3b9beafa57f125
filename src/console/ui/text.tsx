/** Text that users wrote (names, keys, values, headers), and times. */
import { ago, count, dateTime, unknown } from '../core/format.ts'
import { piecesOf } from '../core/visible-text.ts'

export interface TextProps {
  readonly value: string
  /** Keeps line breaks and tabs, and wraps long lines. */
  readonly multiline?: boolean
  readonly mono?: boolean
  /** Stays on one line, and ends in an ellipsis where it does not fit. */
  readonly clip?: boolean
  /** Characters shown at most. */
  readonly max?: number
  /** Marks where this text occurs, in any case. */
  readonly highlight?: string | undefined
}

/** Control and direction characters become visible marks, and right-to-left text cannot reorder its neighbours. */
export function Text({ value, multiline = false, mono = false, clip = false, max = 10_000, highlight }: TextProps) {
  // Does not cut a surrogate pair in two.
  const shown = value.length > max ? value.slice(0, max).replace(/[\ud800-\udbff]$/, '') : value
  return (
    <bdi dir="ltr" class={classes('text', mono && 'mono', multiline && 'multiline', clip && 'clip')}>
      {piecesOf(shown, multiline).map(piece =>
        typeof piece === 'string' ? (
          marked(piece, highlight)
        ) : (
          <span class="control" title={piece.codePoint}>
            {piece.mark}
          </span>
        ),
      )}
      {shown.length < value.length && (
        <span class="muted">…{multiline && ` ${count(value.length - shown.length)} more characters`}</span>
      )}
    </bdi>
  )
}

function marked(text: string, highlight: string | undefined) {
  if (!highlight) return text
  const pattern = new RegExp(`(${highlight.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')})`, 'i')
  return text.split(pattern).map((part, index) => (index % 2 === 1 ? <mark>{part}</mark> : part))
}

/** "3 min ago", with the exact time as its tooltip. */
export function Ago({ ms }: { readonly ms: number | null | undefined }) {
  if (ms == null) return <span class="muted">{unknown}</span>
  return (
    <span class="nowrap" title={dateTime(ms)}>
      {ago(ms)}
    </span>
  )
}

export const classes = (...names: readonly (string | false | null | undefined)[]): string =>
  names.filter(Boolean).join(' ')
