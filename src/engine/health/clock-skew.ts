/** Describes clock skew for `cluster health` and the broker log. */
import type { ClockSkew } from '../../node/cluster-clock.ts'

/** One sentence for each node whose clock is wrong. */
export function skewTexts({ nodes, hasMajority }: ClockSkew): string[] {
  const consequence = hasMajority
    ? 'it deletes nothing by age until the clock is set'
    : 'nothing is deleted by age until the clocks are set'
  return nodes.map(({ nodeId, aheadMs }) => {
    const how = `${durationText(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'}`
    const others = hasMajority ? 'the majority' : "another node's, and no majority of clocks agrees"
    return `the clock of node ${nodeId} is ${how} ${others}: ${consequence}`
  })
}

function durationText(ms: number): string {
  const seconds = Math.round(ms / 1000)
  if (seconds < 120) return `${seconds} s`
  if (seconds < 120 * 60) return `${Math.round(seconds / 60)} min`
  return seconds < 48 * 3600 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`
}
