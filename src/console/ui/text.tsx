/** Displays user-supplied text (names, keys, values, headers) and times. */
import { ago, count, dateTime, unknown } from '../core/format.ts'
import { piecesOf } from '../core/visible-text.ts'

export interface TextProps {
  readonly value: string
  /** Keeps line breaks and tabs, and wraps long lines. */
  readonly multiline?: boolean
  readonly mono?: boolean
  /** Keeps the text on one line, and ends it with an ellipsis if it does not fit. */
  readonly clip?: boolean
  /** The maximum number of characters shown. */
  readonly max?: number
  /** Highlights the occurrences of this text, ignoring case. */
  readonly highlight?: string | undefined
}

/**
 * Renders user-supplied text safely. Control and direction characters become visible symbols, and right-to-left text
 * cannot reorder the text around it.
 */
export function Text({ value, multiline = false, mono = false, clip = false, max = 10_000, highlight }: TextProps) {
  // Truncate without splitting a surrogate pair.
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
