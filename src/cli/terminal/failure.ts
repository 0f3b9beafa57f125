/**
 * A failed command ends with an exit code and one line that says what failed, where, and what to do. This file converts
 * the Kafka client's errors to that form.
 */
import { exitCodes, systemCode, TidelogError } from '../../base/errors.ts'
import { KafkaError } from '../../clients/kafka/api/errors.ts'
import { fileErrorText, isFileError } from './file-errors.ts'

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

/** There is no OAuth token, or the broker has refused the credentials. The Kafka client has this as a cause. */
export class LoginError extends Error {
  override readonly name = 'LoginError'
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
  const all = everyError(error)
  const ofLogin = all.findLast(each => each instanceof LoginError)
  if (ofLogin !== undefined) return new CliError(exitCodes.denied, `${before}${ofLogin.message}`)
  const refusal = all.findLast(isRefusal)
  if (refusal !== undefined) return refusalOf(doing, refusal.brokerError, refusal.reason)
  if (error instanceof TidelogError && !all.some(isConnectionFailure))
    return new CliError(error.exitCode, `${before}${error.message}`)
  const local = all.findLast(isFileError)
  if (local !== undefined) return new CliError(exitCodes.runtime, `${before}${fileErrorText(local)}`)
  const network = all.find(each => isConnectionFailure(each) || systemCode(each) !== null)
  if (network !== undefined) {
    const why = all.map(systemCode).find(code => code !== null) ?? reasonOf(network)
    const todo =
      closedLoginAdvice() ?? 'if it requires authentication, add --client-config FILE or set TIDELOG_CLIENT_USER'
    return new CliError(
      exitCodes.unreachable,
      `${before}the connection to the broker was lost (${why}); try again; ${todo}`,
    )
  }
  const last = all.at(-1)
  return new CliError(exitCodes.runtime, `${before}${last === undefined ? String(error) : last.message}`)
}

/** Converts a Kafka error from a response to a `CliError`. `doing` names the failed action. */
export function refusalOf(doing: string, name: string, message?: string | null): CliError {
  const what = message?.trim() || (sentences[name] ?? 'the broker refused the request')
  const todo = advice[name]
  const sentence = `${what.replace(/[.\s]+$/, '')} (${name})${todo === undefined ? '' : `; ${todo}`}`
  return new CliError(exitCodeOf(name), doing === '' ? sentence : `${doing}: ${sentence}`)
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
  return everyError(error).findLast(isRefusal)?.brokerError ?? null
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

const isRefusal = (error: Error): error is KafkaError & { readonly brokerError: string } =>
  error instanceof KafkaError && error.brokerError !== undefined

/** Whether a connection could not be opened, was closed, or stayed silent. */
export const isConnectionFailure = (error: unknown): boolean =>
  error instanceof KafkaError && error.brokerError === undefined && error.reason !== undefined

/** Whether a command gives up at an error that the Kafka client would retry. */
export const isLasting = (error: unknown): boolean =>
  ['UNKNOWN_SERVER_ERROR', 'CORRUPT_MESSAGE', 'GROUP_MAX_SIZE_REACHED'].includes(kafkaErrorName(error) ?? '')

/** The innermost cause in a few words, without the Kafka client's advice, which names options of programs. */
export function reasonOf(error: unknown): string {
  const { message, reason = message } = (everyError(error).at(-1) ?? new Error(String(error))) as KafkaError
  if (reason.startsWith('it closed')) return 'closed'
  return reason.startsWith('it did not respond') ? 'no answer' : reason
}

/** For the Kafka errors that brokers often send without a message. */
const sentences: Readonly<Record<string, string>> = {
  TOPIC_AUTHORIZATION_FAILED: 'no ACL allows this on the topic',
  GROUP_AUTHORIZATION_FAILED: 'no ACL allows this on the group',
  CLUSTER_AUTHORIZATION_FAILED: 'no ACL allows this on the cluster',
  UNKNOWN_TOPIC_OR_PARTITION: 'the broker does not know the topic or partition',
  NOT_LEADER_OR_FOLLOWER: 'the broker does not lead the partition',
  LEADER_NOT_AVAILABLE: 'the partition has no leader',
  COORDINATOR_NOT_AVAILABLE: 'the group has no coordinator now',
  NOT_COORDINATOR: 'the broker does not coordinate the group',
  GROUP_ID_NOT_FOUND: 'the group does not exist',
  NON_EMPTY_GROUP: 'the group has members or active workers',
  REQUEST_TIMED_OUT: 'the request timed out',
  OFFSET_OUT_OF_RANGE: 'the offset is not in the partition',
  MESSAGE_TOO_LARGE: 'the batch is larger than the broker accepts',
  NOT_ENOUGH_REPLICAS: 'too few replicas are in sync',
  SECURITY_DISABLED: 'the broker has no authorizer',
}

const clusterHealth = "'tidelog cluster health' says more"

/** Advice for the Kafka errors that users meet most often. */
const advice: Readonly<Record<string, string>> = {
  TOPIC_ALREADY_EXISTS: 'choose another name, or add --if-not-exists',
  NON_EMPTY_GROUP: 'stop them first',
  UNKNOWN_MEMBER_ID: 'the group has members; stop them first',
  KAFKA_STORAGE_ERROR: 'the broker’s disk is full or broken; see its log',
  NOT_ENOUGH_REPLICAS: clusterHealth,
  NOT_LEADER_OR_FOLLOWER: clusterHealth,
  MESSAGE_TOO_LARGE: 'raise max.message.bytes of the topic, or send less at a time',
  POLICY_VIOLATION: 'a policy or limit of the broker forbids it; see tidelog cluster health',
  TOPIC_DELETION_DISABLED: 'topic deletion is disabled on the broker',
}

function exitCodeOf(name: string): number {
  if (/AUTHORIZATION_FAILED|AUTHENTICATION/.test(name)) return exitCodes.denied
  if (/^UNKNOWN_TOPIC|^GROUP_ID_NOT_FOUND$/.test(name)) return exitCodes.notFound
  return exitCodes.runtime
}
