/**
 * Defines when two node states are equal in the chain search. Counters (write and proposal numbers) are made relative
 * to their current value, because only their order affects later behavior.
 */
import type { Chain, Proposal } from '../../src/chain/state.ts'
import type { ChainNode } from './chain-node.ts'

export interface Projection {
  readonly publishes: boolean
}

export function projected(node: ChainNode, projection: Projection): unknown {
  const { chain, disk, proposals, ...rest } = node
  if (chain === null) return { ...rest, durable: disk.durable, safe: disk.safe, chain }
  return {
    ...rest,
    durable: disk.durable,
    safe: disk.safe,
    pending: disk.pending.map(({ write, record }) => ({ write: write - chain.durableWrite, record })),
    proposals: proposals.map(each => ({ ...each, proposal: each.proposal - chain.nextProposal })),
    chain: projectedChain(chain, projection),
  }
}

function projectedChain(chain: Chain, { publishes }: Projection): unknown {
  const { self: _self, settings: _settings, nextWrite: _next, durableWrite, nextProposal, undecided, ...rest } = chain
  const sinceDurable = (write: number) => Math.max(write - durableWrite, 0)
  const numbered = <Role extends { readonly proposal: Proposal | null }>(role: Role) => ({
    ...role,
    proposal: role.proposal === null ? null : { ...role.proposal, number: role.proposal.number - nextProposal },
  })
  return {
    ...rest,
    undecided: [...undecided].map(([number, segment]) => [number - nextProposal, segment]),
    pending: chain.pending.map(each => ({ ...each, write: sinceDurable(each.write) })),
    segments: [...chain.segments.values()].map(each => ({ ...each, openedBy: sinceDurable(each.openedBy) })),
    writers: [...chain.writers.values()].map(each => ({
      ...each,
      roll: each.roll === null ? null : numbered(each.roll),
      replicas: each.replicas.map(progress => ({
        ...progress,
        // Dropped because the search always attaches the producer state, and some configurations send commit offsets
        // only with appends.
        hasAnswered: null,
        toldCommit: publishes ? progress.toldCommit : null,
      })),
    })),
    recoveries: [...chain.recoveries.values()].map(numbered),
    // The counts of bytes only pace a repair, and the search has neither a rate nor a limit.
    repairs: [...chain.repairs.values()].map(each => ({
      ...numbered(each),
      missingBytes: 0,
      unsyncedBytes: 0,
      pieceBytes: 0,
    })),
    removals: [...chain.removals.values()].map(numbered),
    unpublished: publishes ? chain.unpublished : null,
    // Used only for reminders, which are resends and so are not modelled.
    behind: null,
    // Redundant: it lists the writers that are waiting for something, which their own state shows too.
    watched: null,
    // Used only to delay placements, which the search delays in every way by itself.
    idleRolls: null,
    uncommittedBytes: null,
    stuckBytes: null,
    heldBytes: null,
  }
}
