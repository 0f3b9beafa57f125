/**
 * The audit log of changes made over HTTP: one line for each request, with its user. A line has names and counts, but
 * never the request body.
 */

import type { IncomingMessage } from 'node:http'
import type { Clock } from '../../../io/clock.ts'
import type { Caller } from '../../auth/caller.ts'
import { type Logger, RateLimitedLog } from '../../logging/log.ts'
import type { PathParams, Reply, WriteRoute } from '../route.ts'
import { isFromPage } from '../write-guard.ts'

const textCharsMax = 300
const itemsMax = 50

export interface Change {
  readonly request: IncomingMessage
  readonly caller: Caller
  readonly route: WriteRoute
  readonly params: PathParams
}

export class HttpAuditLog {
  readonly #log: Logger
  readonly #denials: RateLimitedLog

  constructor(log: Logger, clock: Clock) {
    this.#log = log
    this.#denials = new RateLimitedLog(log, clock)
  }

  note({ request, caller, route, params }: Change, { status, logged }: Pick<Reply, 'status' | 'logged'>): void {
    const { action, isRoutine } = route
    if (action === null || (isRoutine && !isFromPage(request))) return
    const about = Object.entries({ ...params, name: params.name || undefined, ...logged })
    const fields = {
      user: caller.principal,
      client: caller.clientHost.slice(1),
      action,
      status,
      // Nested, so that a route's fields cannot overwrite the user or the logger's own fields.
      about: Object.fromEntries(about.map(([name, value]) => [name, shortened(value)])),
    }
    if (status < 400) this.#log.info(fields, action)
    else if (status === 403) this.#denials.warn(action, fields, `${action}: denied`)
    // Other errors are logged only if the request may have changed something.
    else if (status >= 500 || logged !== undefined)
      this.#log.info(fields, `${action}: failed, but may have had an effect`)
  }
}

function shortened(value: unknown): unknown {
  if (Array.isArray(value)) {
    const more = value.length > itemsMax ? [`${value.length - itemsMax} more`] : []
    return [...value.slice(0, itemsMax).map(shortened), ...more]
  }
  return typeof value === 'string' && value.length > textCharsMax ? `${value.slice(0, textCharsMax)}…` : value
}
