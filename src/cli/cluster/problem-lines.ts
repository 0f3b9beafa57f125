/**
 * Formats a cluster's problems for printing. Nodes that stopped using the object store for the same reason share one
 * line, because every node may report the same long reason.
 */
import type { NodeId } from '../../base/ids.ts'
import { nodesText } from '../../wire/internal/cluster-findings.ts'

export interface ProblemLine {
  readonly line: string
  /** The problem without its details, for the error message with which the command ends. */
  readonly summary: string
}

const storeStopped = /^node (\d+) has stopped using the object store: (.*)$/s

export function problemLines(problems: readonly { readonly message: string }[]): ProblemLine[] {
  const parsed = problems.map(({ message }) => {
    const [, node, why] = storeStopped.exec(message) ?? []
    return { message, why, nodeId: Number(node) as NodeId }
  })
  return [...Map.groupBy(parsed, each => each.why ?? each).values()].map(group => {
    const { message, why } = group[0]!
    if (why === undefined) return { line: message, summary: message }
    const nodeIds = group.map(({ nodeId }) => nodeId).sort((a, b) => a - b)
    const summary = `${nodesText(nodeIds)} ${nodeIds.length === 1 ? 'has' : 'have'} stopped using the object store`
    return { line: `${summary}: ${why}`, summary }
  })
}
