/**
 * Authenticates clients of the text protocol. If there are users, a client's first line must be `AUTH user password`. A
 * client certificate, or the credentials of the WebSocket upgrade request, work too.
 */

import { AuthenticationFailed, type Authenticator } from '../../security/authentication.ts'
import type { TextReply } from '../../services/text/text-service.ts'
import type { TextContent } from '../../wire/text.ts'
import { asUser, type Caller, type ClientContext, mustAuthenticate } from '../auth/caller.ts'
import type { WatchClient } from './connection.ts'

export interface TextProtocolSessionDeps {
  readonly authenticator: Authenticator
  /** Counts the connection for the caller's tenant, or returns why it is refused. */
  readonly admit: (caller: Caller) => string | null
  /** Executes one command. The command has started by the time the call returns. */
  readonly run: (content: TextContent, caller: Caller, watch: WatchClient, count: number) => Promise<TextReply>
}

const needsLogin: TextReply = { text: 'ERR log in first: AUTH user password' }
const loginOver: TextReply = { text: 'ERR the credentials are no longer valid' }

export class TextProtocolSession {
  readonly #deps: TextProtocolSessionDeps
  #visitor: ClientContext

  constructor(visitor: ClientContext, deps: TextProtocolSessionDeps) {
    this.#visitor = visitor
    this.#deps = deps
  }

  get isUnauthenticated(): boolean {
    return mustAuthenticate(this.#visitor, this.#deps.authenticator)
  }

  /** Why the connection must be closed, or null if it may continue. */
  get closeReason(): string | null {
    const { login } = this.#visitor
    const isOver = login !== null && !this.#deps.authenticator.isStillValid(login)
    return isOver ? `the credentials of ${login.principal} are no longer valid` : null
  }

  async run(content: TextContent, watch: WatchClient, count: number): Promise<TextReply> {
    const { authenticator, run } = this.#deps
    const [, user, password] = ('text' in content && /^AUTH (\S+) (.+?)\s*$/.exec(content.text)) || []
    if (authenticator.mechanisms !== null && user !== undefined && password !== undefined) {
      return this.#logIn(user, password)
    }
    if (this.isUnauthenticated && 'text' in content) return needsLogin
    // Check the credentials before and after the command, because it may wait behind another command or for a record.
    // The periodic check closes the connection only a little later.
    if (this.closeReason !== null) return loginOver
    const crowded = this.#deps.admit(this.#visitor)
    if (crowded !== null) return { text: `ERR ${crowded}` }
    const reply = await run(content, this.#visitor, watch, count)
    if (reply.settled === undefined || this.closeReason === null) return reply
    for (const { settled } of [reply, ...(reply.more ?? [])]) settled?.(false)
    return loginOver
  }

  async #logIn(name: string, password: string): Promise<TextReply> {
    try {
      const user = asUser(this.#visitor, await this.#deps.authenticator.byPassword(name, password, this.#visitor.place))
      const crowded = this.#deps.admit(user)
      if (crowded !== null) return { text: `ERR ${crowded}` }
      this.#visitor = user
      return { text: 'OK' }
    } catch (error) {
      if (error instanceof AuthenticationFailed) return { text: `ERR ${error.message}` }
      throw error
    }
  }
}
