/**
 * A failed command ends with an exit code and one line that says what failed, where, and what to do. This file converts
 * the Kafka client's errors to that form.
 */
import { exitCodes, systemCode, TidelogError } from '../../base/errors.ts'

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes]

/** An error with the message and the exit code with which a command ends. */
export class CliError extends Error {
  override readonly name = 'CliError'
  readonly exitCode: number

  constructor(exitCode: number, message: string) {
    super(message)
    this.exitCode = exitCode
  }
}

/** There is no OAuth token, or the broker has refused it. The client library wraps this in errors of its own. */
export class TokenError extends Error {
  override readonly name = 'TokenError'
}

/** The reader of standard output has closed it, as `head` does. The command stops, and this is not a failure. */
export class OutputClosed extends Error {
  override readonly name = 'OutputClosed'
}

/** The exit code that shells report for a program ended by Ctrl-C. */
export const interruptedExitCode = 130

let hasCredentials = false

/** Records that the command logs in, so that no advice asks for credentials. */
export function noteCredentials(): void {
  hasCredentials = true
}

/** Null without credentials. The broker cannot give this reason: clients treat every error of a login as fatal. */
export function closedLoginAdvice(): string | null {
  if (!hasCredentials) return null
  return "if the user has a tenant, that may be at its limit on connections, which the broker's log would say"
}

/**
 * Converts any thrown value to a `CliError`. If the value holds the errors of several attempts, the last error is used.
 * `doing` names the failed action, such as `create topic tides`.
 */
export function failureOf(error: unknown, doing = ''): CliError {
  if (error instanceof CliError) return error
  const before = doing === '' ? '' : `${doing}: `
  if (error instanceof TidelogError) return new CliError(error.exitCode, `${before}${error.message}`)
  const all = everyError(error)
  const ofToken = all.findLast(each => each instanceof TokenError)
  if (ofToken !== undefined) return new CliError(exitCodes.denied, `${before}${ofToken.message}`)
  const refusal = all.findLast(isKafkaError)
  if (refusal !== undefined) return new CliError(exitCodeOf(refusal.apiId), `${before}${sentenceOf(refusal)}`)
  const network = all.find(isOfNetwork)
  if (network !== undefined) {
    const why = all.map(systemCode).find(code => code !== null) ?? network.message
    const todo =
      closedLoginAdvice() ?? 'if it requires authentication, add --client-config FILE or set TIDELOG_CLIENT_USER'
    return new CliError(
      exitCodes.unreachable,
      `${before}the connection to the broker was lost (${why}); try again; ${todo}`,
    )
  }
  const unsupported = all.find(each => codeOf(each) === 'PLT_KFK_UNSUPPORTED_API')
  if (unsupported !== undefined) {
    return new CliError(exitCodes.runtime, `${before}this broker does not support it (${unsupported.message})`)
  }
  const last = all.at(-1)
  return new CliError(exitCodes.runtime, `${before}${last === undefined ? String(error) : last.message}`)
}

/** Converts a Kafka error from a response to a `CliError`. `doing` names the failed action. */
export function refusalOf(doing: string, name: string, message: string): CliError {
  return new CliError(exitCodeOf(name), `${doing}: ${sentenceOf({ apiId: name, message })}`)
}

/** Runs `work`, and converts a failure to a `CliError` that names the action `doing`. */
export async function attempt<T>(doing: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if (error instanceof OutputClosed) throw error
    const failure = failureOf(error, doing)
    if (failure !== error) failure.cause = error
    throw failure
  }
}

/** Returns the name of the last Kafka error within `error`, such as `MESSAGE_TOO_LARGE`, or null if there is none. */
export function kafkaErrorName(error: unknown): string | null {
  return everyError(error).findLast(isKafkaError)?.apiId ?? null
}

interface KafkaError extends Error {
  readonly apiId: string
  readonly serverErrorMessage?: string | null
}

/** Flattens an error, its aggregated errors and its causes into a list, outermost first. */
export function everyError(error: unknown): Error[] {
  const found: Error[] = []
  const visit = (each: unknown) => {
    if (!(each instanceof Error) || found.includes(each)) return
    found.push(each)
    if (each instanceof AggregateError) for (const inner of each.errors) visit(inner)
    visit(each.cause)
  }
  visit(error)
  return found
}

function isKafkaError(error: Error): error is KafkaError {
  return typeof (error as { apiId?: unknown }).apiId === 'string'
}

const codeOf = (error: Error): unknown => (error as { code?: unknown }).code

function isOfNetwork(error: Error): boolean {
  const code = codeOf(error)
  return code === 'PLT_KFK_NETWORK' || code === 'PLT_KFK_TIMEOUT' || systemCode(error) !== null
}

const clusterHealth = "'tidelog cluster health' says more"

/** Advice for the Kafka errors that users meet most often. */
const advice: Readonly<Record<string, string>> = {
  TOPIC_ALREADY_EXISTS: 'choose another name, or add --if-not-exists',
  NON_EMPTY_GROUP: 'stop its members first',
  UNKNOWN_MEMBER_ID: 'the group has members; stop them first',
  KAFKA_STORAGE_ERROR: 'the broker’s disk is full or broken; see its log',
  NOT_ENOUGH_REPLICAS: clusterHealth,
  NOT_LEADER_OR_FOLLOWER: clusterHealth,
  MESSAGE_TOO_LARGE: 'raise max.message.bytes of the topic, or send less at a time',
  POLICY_VIOLATION: 'a policy or limit of the broker forbids it; see tidelog cluster health',
  TOPIC_DELETION_DISABLED: 'topic deletion is disabled on the broker',
}

function sentenceOf({ apiId, message, serverErrorMessage }: Omit<KafkaError, 'name'>): string {
  const what = (serverErrorMessage ?? '').trim() || message
  const plain = what.replace(/[.\s]+$/, '')
  const todo = advice[apiId]
  return `${plain} (${apiId})${todo === undefined ? '' : `; ${todo}`}`
}

function exitCodeOf(name: string): number {
  if (/AUTHORIZATION_FAILED|AUTHENTICATION/.test(name)) return exitCodes.denied
  if (/^UNKNOWN_TOPIC|^GROUP_ID_NOT_FOUND$/.test(name)) return exitCodes.notFound
  return exitCodes.runtime
}
