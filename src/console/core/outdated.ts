/** Whether what the screens show may be outdated: the node does not respond, or is cut off from its cluster. */
import { unreachableSinceMs } from './api.ts'
import { Observable, useObservable } from './observable.ts'

/** Such a node does not learn that other nodes are down, or that partitions and groups have moved. */
export const lacksController = new Observable(false)

export function useOutdated(): boolean {
  const isUnreachable = useObservable(unreachableSinceMs) !== null
  return useObservable(lacksController) || isUnreachable
}
