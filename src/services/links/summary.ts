/** The state of a topic's link over all its partitions, as the command line, the metrics and the console show it. */
import type { LinkState } from '../../config/topic-link.ts'
import type { LinkStatus } from './messages.ts'

export type LinkSummary = {
  readonly state: LinkState
  readonly sourceClusterId: string
  /** The offsets that the source had beyond the copy when a copier last reported. Null if any leader does not know. */
  readonly lag: number | null
  /** The longest time since a partition got batches or was found to be complete. Null if a leader does not respond. */
  readonly silentMs: number | null
  readonly stopped: readonly { readonly partition: number; readonly reason: string }[]
}

export function linkSummaryOf({ state, sourceClusterId, partitions }: LinkStatus): LinkSummary {
  const fold = (values: readonly number[], add: (a: number, b: number) => number) =>
    values.some(value => value < 0) ? null : values.reduce((a, b) => add(a, b), 0)
  return {
    state: state as LinkState,
    sourceClusterId,
    lag: fold(
      partitions.map(({ lag }) => lag),
      (a, b) => a + b,
    ),
    silentMs: fold(
      partitions.map(({ silentMs }) => silentMs),
      Math.max,
    ),
    stopped: partitions.flatMap(({ partition, problem }) => (problem === null ? [] : [{ partition, reason: problem }])),
  }
}
