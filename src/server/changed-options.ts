/**
 * Warns when a restart changes a node's roles or rack. That is allowed, but also happens when an operator forgets an
 * option.
 */
import type { NodeRole } from '../cluster/state/record-schemas.ts'

interface Placement {
  /** Undefined if the node has both roles. */
  readonly role?: NodeRole | undefined
  /** Empty if the node has no rack. */
  readonly rack: string
}

/**
 * Returns a warning for each change. `before` is the node's registration in the metadata, and undefined for a new node.
 */
export function changedOptions(before: Placement | undefined, now: Placement): string[] {
  if (before === undefined) return []
  const warnings: string[] = []
  const old = rolesText(before)
  const roles = rolesText(now)
  if (old !== roles) {
    const effect = before.role === 'broker' ? ', so it now receives replicas' : ''
    warnings.push(
      `the roles of this node change from ${old} to ${roles}${effect}; if that is not intended, restart it with --roles ${old}`,
    )
  }
  if (before.rack !== now.rack) {
    const undo = before.rack === '' ? 'without --rack' : `with --rack ${before.rack}`
    warnings.push(
      `the rack of this node changes from ${rackText(before)} to ${rackText(now)}, so replicas may move; if that is not intended, restart it ${undo}`,
    )
  }
  return warnings
}

const rolesText = ({ role = 'both' }: Placement) => (role === 'both' ? 'broker,storage' : role)
const rackText = ({ rack }: Placement) => (rack === '' ? 'none' : `'${rack}'`)
