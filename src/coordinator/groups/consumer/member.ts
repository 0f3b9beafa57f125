/** What a consumer group knows of a member besides its ids, epochs and assignments. */
import type { MemberDetails } from '../heartbeat/protocol.ts'
import type { GroupProtocol } from '../model/requests.ts'

export interface ConsumerDetails extends MemberDetails {
  readonly rackId: string | null
  /** Sorted, each once. */
  readonly topicNames: readonly string[]
  /** Never empty. */
  readonly pattern: string | null
  /** Whose rights limit what the pattern matches. It is not stored: null without a pattern, and from a load until a heartbeat. */
  readonly principal: string | null
  readonly assignor: string | null
  /** Of a member that uses the classic protocol. */
  readonly classic: { readonly sessionTimeoutMs: number; readonly protocols: readonly GroupProtocol[] } | null
}

export function isSameList(a: readonly string[], b: readonly string[]): boolean {
  return a === b || (a.length === b.length && a.every((name, i) => name === b[i]))
}
