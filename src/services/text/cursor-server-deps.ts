/** The broker components that the text cursors at a group's coordinator, and their failover, depend on. */
import type { GroupCoordinator } from '../../coordinator/groups/coordinator.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { ClusterRouting } from '../gateway/cluster-routing.ts'
import type { CursorGateway } from './partition-cursor.ts'

export interface TakeServerDeps {
  /** A gateway limited to the groups that this node coordinates. Calls for other groups are refused. */
  readonly gateway: CursorGateway
  readonly cluster: ClusterRouting
  readonly storage: Storage
  readonly clock: Clock
  readonly groups: GroupCoordinator
  readonly forwarder: RequestForwarder
}
