/** What a connection expects of the protocol that it carries. */
import type { Rope } from '../../base/rope.ts'
import type { ResponseFrame } from '../../broker/broker.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import type { ResponseSize } from './connection-limits.ts'
import type { Frame } from './framing.ts'

/** Handles the requests of a connection. */
export interface Service<F extends Frame = Rope> {
  responseSize(frame: F, connection: ConnectionContext): ResponseSize
  /** Whether the client still has to authenticate. Until then its requests must be small, and it has a deadline. */
  isUnauthenticated?(connection: ConnectionContext): boolean
  /** Whether a SASL exchange has begun and not ended, also for a re-authentication. */
  isAuthenticating?(connection: ConnectionContext): boolean
  /** Called about once a second. Returns a reason to close the connection, or null to keep it. */
  closeReason?(connection: ConnectionContext): string | null
  /**
   * Returns the encoded response, or null for a request that expects none. A `ProtocolError` closes the connection
   * after the responses to earlier requests are sent.
   */
  respond(frame: F, connection: ConnectionContext): Promise<SentResponse | null>
}

/** A response with optional hooks for what happens after it is sent. */
export interface SentResponse extends ResponseFrame {
  /** Called once, with whether the kernel accepted the whole response. */
  readonly settled?: (isSent: boolean) => void
  /** If true, the connection is closed after this response. */
  readonly isLast?: boolean
}
