/**
 * Warns if the operator may have forgotten `--stateless`. With an empty data directory, the node then founds a new
 * ordinary cluster, and all topics seem lost. This is not an error, because clusters may share an object store, each in
 * its own folders.
 */
import { TidelogError } from '../../base/errors.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { kindOf, nameOf } from '../../objects/cluster-kinds.ts'
import { clustersIn } from '../../objects/metadata-folder.ts'

/** Called at the first start of an ordinary cluster. Returns null if the store has no readable stateless cluster. */
export async function forgottenStatelessWarning(store: ObjectStore): Promise<string | null> {
  for (const clusterId of (await clustersIn(store).catch(ignoreUnreadable)) ?? []) {
    const kind = await kindOf(store, clusterId).catch(ignoreUnreadable)
    if (kind?.snapshot?.isStateless !== true) continue
    return `the object store has the stateless cluster ${nameOf(clusterId)}, but without --stateless this node starts a new, empty cluster beside it, whose records are on its disk; to continue the stateless cluster, start with --stateless and an empty data directory`
  }
  return null
}

/** Ignores errors from reading another cluster's objects, which must not fail this cluster's start. */
function ignoreUnreadable(error: unknown): null {
  if (error instanceof TidelogError) return null
  throw error
}
