/** Numbers in tables, which tell zero, "none" and "not known" apart. */
import { count, unknown } from '../core/format.ts'
import type { Tone } from './badge.tsx'

/** Dims zero and unknown values, so that the other numbers of a column stand out. */
export function Figure(props: {
  readonly value: number | null | undefined
  readonly as?: (value: number) => string
  readonly tone?: Tone | undefined
}) {
  const { value, as = count, tone } = props
  if (value == null) return <span class="muted">{unknown}</span>
  return <span class={value === 0 ? 'muted' : tone && `toned tone-${tone}`}>{as(value)}</span>
}

/** Shows the word "none" for a value that is known to be absent. The console uses a dash for unknown values. */
export const None = () => <span class="muted">none</span>

/** The number of a group's members. Most workers of a queue are not members, so its zero would mislead. */
export function Members({ of: { type, members } }: { readonly of: { type: string; members: number | null } }) {
  if (type !== 'share' || members !== 0) return <Figure value={members} />
  return (
    <span class="muted nowrap" title="Workers that use the library, HTTP or the text protocol do not join the group.">
      not counted
    </span>
  )
}
