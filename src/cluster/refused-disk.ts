/** The cluster does not accept a node's data directory as it is (docs/internals/decisions/0074-a-refused-disk-rejoins.md). */
import { TidelogError } from '../base/errors.ts'

export class RefusedDisk extends TidelogError {
  /**
   * True if the directory lacks writes that the node had confirmed to other nodes. Otherwise the cluster has merely
   * continued without it.
   */
  readonly hasLostState: boolean

  constructor(message: string, hasLostState = false) {
    super('CONFIG', message)
    this.hasLostState = hasLostState
  }
}

/** This advice is safe whatever the directory holds. */
export const rejoinAdvice =
  'Do not delete the directory: it may have the last copy of some records. If the node has a newer directory, start it with that one. If it is to run on this one, stop any other process with this node id, run `tidelog rejoin` with its --data-dir and start the node again; it joins as a new disk, and the cluster takes back what only this directory has'

export const lostStateText = (nodeId: number): string =>
  `this data directory lacks writes that node ${nodeId} has confirmed to other nodes, as after a rollback to a snapshot or the loss of its journal`

export const statelessAdvice =
  'The object store has all its records, so to run the node again, start it with an empty data directory'
