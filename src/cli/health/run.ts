/** Requests `/readyz`: once, or with `--wait` until the broker is ready. */
import { exitCodes } from '../../base/errors.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { anyAudience } from '../../security/bearer.ts'
import { findHttpEndpoint } from '../client/http-address.ts'
import { askHttp, type HttpEndpoint, isObject, refusalIn, requireSameBroker, urlOf } from '../client/http-api.ts'
import { pollUntil } from '../client/poll-until.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, HttpFlags, OutputFlags } from '../terminal/options.ts'
import { show } from '../terminal/output.ts'

interface Health {
  readonly status: string
  readonly reasons: readonly Reason[]
  /** Problems that do not make the broker unready, such as a full disk. */
  readonly warnings: readonly Reason[]
}

/** An unauthenticated caller gets only the code, without the message. */
type Reason = { readonly code: string; readonly message?: string }

export async function checkHealth(
  flags: BrokerFlags & HttpFlags & OutputFlags & { readonly wait?: number; readonly allowHungDisk?: boolean },
): Promise<void> {
  const { endpoint, health } = await pollUntil(
    flags.wait ?? 0,
    () => ask(flags),
    ({ health }) => health.status === 'ready',
  )
  if (health.status === 'ready') await requireSameBroker(endpoint, flags)
  await show(flags.output, {
    data: {
      status: health.status,
      reasons: health.reasons.map(told),
      ...(health.warnings.length > 0 && { warnings: health.warnings.map(told) }),
    },
    names: () => [health.status],
    table: () => healthText(health),
  })
  if (health.status === 'ready') return
  if (flags.allowHungDisk === true && health.reasons.some(({ code }) => code === 'DISK_HUNG')) return
  const why = health.reasons.map(wordsOf).join('; ')
  const todo = flags.wait === undefined ? '; --wait 30s waits for it' : ''
  throw new CliError(exitCodes.unhealthy, `the broker at ${urlOf(endpoint.address)} is not ready: ${why}${todo}`)
}

/** The most serious warning follows the status. Each other warning has its own line. */
function healthText({ status, warnings }: Health): string {
  const [first, ...more] = warnings.map(wordsOf)
  return `${[first === undefined ? status : `${status}, but ${first}`, ...more].join('\n- ')}\n`
}

/** Looks up the HTTP address on every try, because a starting broker reports it only later. */
async function ask(
  flags: BrokerFlags & HttpFlags,
): Promise<{ readonly endpoint: HttpEndpoint; readonly health: Health }> {
  const endpoint = await findHttpEndpoint(flags)
  return { endpoint, health: await readiness(endpoint.address) }
}

async function readiness(address: Address): Promise<Health> {
  const answer = await askHttp(address, '/readyz')
  const { status, reasons = [], warnings = [] } = isObject(answer.body) ? answer.body : {}
  if (typeof status === 'string' && isReasons(reasons) && isReasons(warnings)) return { status, reasons, warnings }
  throw refusalIn(address, answer)
}

function isReasons(reasons: unknown): reasons is Reason[] {
  return Array.isArray(reasons) && reasons.every(isReason)
}

function isReason(reason: unknown): boolean {
  return isObject(reason) && typeof reason['code'] === 'string'
}

const wordsOf = ({ code, message }: Reason) => message ?? (code === anyAudience.code ? anyAudience.message : code)

function told(reason: Reason) {
  return { code: reason.code, message: wordsOf(reason) }
}
