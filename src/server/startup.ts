/** What all phases of `Server.open` share. */
import type { ResourceStack } from '../base/resource-stack.ts'
import type { Host } from './host.ts'
import type { NodeReadiness } from './http/health.ts'
import type { AuthenticationLog } from './logging/authentication-log.ts'
import type { Logger } from './logging/log.ts'
import type { Settings } from './settings/types.ts'

export interface Startup {
  readonly settings: Settings
  readonly host: Host
  readonly log: Logger
  readonly authenticationLog: AuthenticationLog
  readonly health: NodeReadiness
  readonly startedAtMs: number
  readonly onFatal: (error: Error) => void
  /** Ends every wait for other nodes or for the object store. */
  readonly signal: AbortSignal
  /** Each startup phase registers the resources that it opens here. They are closed in reverse order. */
  readonly opened: ResourceStack
}
