/** Turns the gateway's refusals into the responses of the routes that change something. */

import type { Refused } from '../../../engine/api/refusals.ts'
import { kindOfRefusal, type RefusalKind } from '../../../services/gateway/refusal-kinds.ts'
import { type Problem, type ProblemCode, problem, problemStatus } from '../problem.ts'
import type { Reply } from '../route.ts'

const problems: Readonly<Record<RefusalKind, readonly [ProblemCode, hint: string]>> = {
  invalid: ['BAD_REQUEST', 'see docs/queue-reference.md'],
  denied: ['NOT_ALLOWED', 'docs/queue-reference.md lists the ACLs that it needs'],
  unknownTopic: ['UNKNOWN_TOPIC', '/api/v1/topics lists the topics'],
  tooLarge: ['RECORD_TOO_LARGE', 'send a smaller record, or raise max.message.bytes of the topic'],
  lockLost: ['LOCK_LOST', 'the record may be delivered again'],
  unavailable: ['UNAVAILABLE', 'try again, at any node'],
  failed: ['FAILED', "see the broker's log"],
}

/** These share POLICY_VIOLATION with the limits of queues, and a leader on another node sends only code and message. */
const policyHints: readonly (readonly [message: RegExp, hint: string])[] = [
  [/\bThe tenant \S+ has /, 'see docs/tenants.md'],
  [/ is a linked copy | is linked; /, 'see docs/links.md'],
  [/ tidelog\.groups\.bytes /, 'see docs/troubleshooting.md'],
]

export function problemOf({ error, message }: Refused): Problem {
  const [code, usual] = problems[kindOfRefusal(error)]
  const hint = policyHints.find(([text]) => error === 'POLICY_VIOLATION' && text.test(message))?.[1] ?? usual
  return problem(code, code === 'UNAVAILABLE' ? message.replace(/; try again\.$/, '.') : message, hint)
}

/** Builds an error reply. `more` adds the outcome of each record if the request partly succeeded. */
export function refusedReply(refused: Refused, more: object = {}): Reply {
  const refusal = problemOf(refused)
  return { status: problemStatus[refusal.code], body: { ...refusal, ...more } }
}
