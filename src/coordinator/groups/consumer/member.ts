/** What a consumer group knows of a member besides its ids, epochs and assignments. */
import type { MemberDetails } from '../heartbeat/protocol.ts'
import type { GroupProtocol } from '../model/requests.ts'

export interface ConsumerDetails extends MemberDetails {
  readonly rackId: string | null
  /** Sorted, without duplicates. */
  readonly topicNames: readonly string[]
  /** The subscribed regular expression, or null. Never an empty string. */
  readonly pattern: string | null
  /**
   * The principal whose ACLs limit which topics the subscribed regex matches. Null without a regex. It is not
   * persisted, so after the coordinator loads the group it is null until the member's next heartbeat.
   */
  readonly principal: string | null
  readonly assignor: string | null
  /** Set for a member that uses the classic protocol. */
  readonly classic: { readonly sessionTimeoutMs: number; readonly protocols: readonly GroupProtocol[] } | null
}

export function isSameList(a: readonly string[], b: readonly string[]): boolean {
  return a === b || (a.length === b.length && a.every((name, i) => name === b[i]))
}
