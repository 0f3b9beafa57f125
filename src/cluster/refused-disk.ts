/**
 * The error for a data directory that the cluster refuses at startup
 * (decision 12).
 */
import { TidelogError } from '../base/errors.ts'

export class RefusedDiskError extends TidelogError {
  /**
   * True if the directory lacks writes that the node had confirmed to other nodes. False if the cluster has merely
   * continued without the directory.
   */
  readonly hasLostState: boolean

  constructor(message: string, hasLostState = false) {
    super('CONFIG', message)
    this.hasLostState = hasLostState
  }
}

const howToRejoin =
  'If the node has a newer directory, start it with that one. If it is to run on this one, stop any other process with this node id, run `tidelog rejoin` with its --data-dir and start the node again; it joins as a new disk, and the cluster takes back what only this directory has'

/** Advice for the operator of a refused data directory. It is safe to follow whatever the directory holds. */
export const rejoinAdvice = `Do not delete the directory: it may have the last copy of some records. ${howToRejoin}`

/**
 * Advice for a removed node. It applies only after a drain, because a node that was removed as dead may have the only
 * replica of some records.
 */
export const drainedAdvice =
  'If the node was drained on this directory and then removed, its records have moved, and the directory can be deleted once `tidelog cluster health` says healthy'

/**
 * Advice for a directory that the cluster has continued without. It covers both a drain and a failure, because only the
 * operator knows which happened.
 */
export const leftBehindAdvice = `${drainedAdvice}. Do not delete the directory in any other case: it may have the last copy of some records. ${howToRejoin}`

/**
 * Advice for a standalone broker. There is no cluster to refuse its directory, so the cause is that its own files
 * contradict each other.
 */
export const standaloneAdvice =
  'Its identity file and its journal are from different times. Start with the newer directory, or restore a backup into another directory and keep this one; without either, start with --accept-data-loss to continue without the records and topics that this directory lacks'

export const lostStateText = (nodeId: number): string =>
  `this data directory lacks writes that node ${nodeId} has confirmed to other nodes, as after a rollback to a snapshot or the loss of its journal`

export const statelessAdvice =
  'The object store has all its records, so to run the node again, start it with an empty data directory'
