/**
 * A start that forgets `--stateless` after its directory was deleted founds an ordinary cluster, in which all topics seem to be lost.
 * Clusters may share a store, and each keeps to its own folders, so this is a warning and not a refusal.
 */
import { TidelogError } from '../../base/errors.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { kindOf, nameOf } from '../../objects/cluster-kinds.ts'
import { clustersIn } from '../../objects/metadata-folder.ts'

/** For the first start of an ordinary cluster. Null where the store has no stateless cluster that can be read. */
export async function forgottenStatelessWarning(store: ObjectStore): Promise<string | null> {
  for (const clusterId of (await clustersIn(store).catch(ignoreUnreadable)) ?? []) {
    const kind = await kindOf(store, clusterId).catch(ignoreUnreadable)
    if (kind?.snapshot?.isStateless !== true) continue
    return `the object store has the stateless cluster ${nameOf(clusterId)}, but without --stateless this node starts a new, empty cluster beside it, whose records are on its disk; to continue the stateless cluster, start with --stateless and an empty data directory`
  }
  return null
}

/** The state of another cluster must not fail this one's start. */
function ignoreUnreadable(error: unknown): null {
  if (error instanceof TidelogError) return null
  throw error
}
