/** A route that changes something: a POST, PUT, PATCH or DELETE with a JSON body, which has passed the guard and is authenticated. */
import type { Door, SharedQuota } from '../../../broker/gateway/gateway.ts'
import type { Refused } from '../../../broker/gateway/outcomes.ts'
import { kindOfRefusal, type RefusalKind } from '../../../broker/gateway/refusal-kinds.ts'
import type { Sessions } from '../../auth/sessions.ts'
import type { HttpCaller } from '../callers.ts'
import { type Problem, type ProblemCode, problem, problemStatus } from '../problem.ts'
import type { PathParams } from '../read-route.ts'
import type { Seen } from '../subject.ts'

/** By method and path, as in `DELETE /api/v1/topics/:name`. */
export type WriteRoutes = Readonly<Record<string, WriteRoute>>

export interface WriteRoute {
  /** What the log calls it, as in `delete topic`. Null for a route that is not logged: a preview, or the daily work on a queue. */
  readonly action: string | null
  /** Programs use it all day, so it is logged only for web pages. */
  readonly isRoutine?: true
  /** It changes nothing in the cluster, so a read-only node serves it too. */
  readonly isAboutSession?: true
  /** The quotas that the client waits for before the route runs. */
  readonly quotas: readonly SharedQuota[]
  /** May throw `HttpProblem`. */
  run(call: WriteCall): Promise<Reply>
}

export interface WriteCall {
  /** The broker under the client's ACLs. */
  readonly gateway: Door
  /** The topic or group in the path. */
  readonly name: string
  readonly params: PathParams
  readonly caller: HttpCaller
  readonly sessions: Sessions
  /** The node as the client may see it. */
  readonly seen: () => Seen
  readonly body: unknown
  readonly bodyBytes: number
  /** How many bytes of records the response may have. */
  readonly responseBytesMax: number
  /** For a route that waits. Aborts when the client has gone or the node stops. */
  readonly signal: () => AbortSignal
}

export interface Reply {
  readonly status: number
  readonly body: object
  /** What the log says besides the action, the user and the path: names and counts, never values or passwords. */
  readonly logged?: Readonly<Record<string, string | number | boolean | null | readonly (string | number)[]>>
  /** Called if the response could not be sent. */
  readonly onUnsent?: () => void
}

const problems: Readonly<Record<RefusalKind, readonly [ProblemCode, hint: string]>> = {
  invalid: ['BAD_REQUEST', 'see docs/queues.md'],
  denied: ['NOT_ALLOWED', 'docs/queues.md lists the ACLs that it needs'],
  unknownTopic: ['UNKNOWN_TOPIC', '/api/v1/topics lists the topics'],
  tooLarge: ['RECORD_TOO_LARGE', 'send a smaller record, or raise max.message.bytes of the topic'],
  lockLost: ['LOCK_LOST', 'the record may be delivered again'],
  unavailable: ['UNAVAILABLE', 'try again, at any node'],
  failed: ['FAILED', "see the broker's log"],
}

export function problemOf({ error, message }: Refused): Problem {
  const [code, hint] = problems[kindOfRefusal(error)]
  return problem(code, code === 'UNAVAILABLE' ? message.replace(/; try again\.$/, '.') : message, hint)
}

/** `more` has the outcome of each record, where some have succeeded. */
export function refusedReply(refused: Refused, more: object = {}): Reply {
  const refusal = problemOf(refused)
  return { status: problemStatus[refusal.code], body: { ...refusal, ...more } }
}
