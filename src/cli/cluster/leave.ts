/** `cluster drain`, `cluster undrain` and `cluster remove`. */
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { changeNodeApi } from '../../broker/internal/messages.ts'
import { type DepartureRequest, type Drain, drainText } from '../../engine/api/departures.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note, printable, show } from '../terminal/output.ts'
import { NoResponseError, sendToAnyBroker } from './any-broker.ts'

type Flags = BrokerFlags & OutputFlags
type Status = Awaited<ReturnType<typeof ask>>

const responseMsMax = 60_000
const pollMs = 250
/** The minimum interval between two progress lines. */
const progressMs = 2000
/** How long `--wait` tolerates failed polls. Long enough for a restart of the polled broker and an election. */
const silenceMsMax = 60_000

const exitCodeOf: Readonly<Record<string, number>> = {
  CLUSTER_AUTHORIZATION_FAILED: exitCodes.denied,
  BROKER_ID_NOT_REGISTERED: exitCodes.notFound,
  REQUEST_TIMED_OUT: exitCodes.unhealthy,
}

export async function drainNode(node: number, flags: Flags & { readonly wait?: number | true }): Promise<void> {
  const begun = await ask(flags, node, 'drain')
  if (flags.wait === undefined) return showStatus(flags, begun)
  const status = await follow(flags, begun, flags.wait === true ? Number.POSITIVE_INFINITY : flags.wait)
  await showStatus(flags, status)
  if (status.state === 'active') throw new CliError(exitCodes.runtime, `the drain of node ${node} was cancelled`)
  if (!isOver(status)) throw new CliError(exitCodes.unhealthy, `node ${node} is not drained yet; the drain continues`)
}

export async function undrainNode(node: number, flags: Flags): Promise<void> {
  await showStatus(flags, await ask(flags, node, 'undrain'))
}

export async function removeNode(
  node: number,
  flags: Flags & { readonly dead?: boolean; readonly acceptDataLoss?: boolean },
): Promise<void> {
  const { dead = false, acceptDataLoss = false } = flags
  if (acceptDataLoss && !dead) throw new CliError(exitCodes.usage, '--accept-data-loss needs --dead')
  await showStatus(flags, await ask(flags, node, dead ? 'remove dead' : 'remove', acceptDataLoss))
}

const isOver = ({ state, isRemovable }: Status) => isRemovable || state === 'removed' || state === 'active'

async function follow(flags: Flags, begun: Status, waitMs: number): Promise<Status> {
  const endMs = performance.now() + waitMs
  let status = begun
  let heardMs = performance.now()
  let told = { line: '', atMs: Number.NEGATIVE_INFINITY }
  while (!isOver(status) && performance.now() < endMs) {
    const line = textOf(status)
    if (line !== told.line && performance.now() - told.atMs >= progressMs) {
      note(line)
      told = { line, atMs: performance.now() }
    }
    await sleep(Math.min(pollMs, Math.max(endMs - performance.now(), 0)))
    try {
      status = await ask(flags, status.nodeId, 'describe')
      heardMs = performance.now()
    } catch (error) {
      if (!mayPass(error) || performance.now() - heardMs > silenceMsMax) throw error
    }
  }
  return status
}

const mayPass = (error: unknown) =>
  error instanceof NoResponseError ||
  (error instanceof CliError && (error.exitCode === exitCodes.unreachable || error.exitCode === exitCodes.unhealthy))

async function ask({ brokers }: Flags, nodeId: number, action: DepartureRequest['action'], acceptsDataLoss = false) {
  // Do not send the request for a removal to the node being removed, because that node stops before it can respond.
  const asking = { brokers, waitMs: responseMsMax, ...(action.startsWith('remove') ? { avoid: nodeId } : {}) }
  const { errorCode, errorMessage, ...status } = await sendToAnyBroker(asking, changeNodeApi, {
    nodeId,
    action,
    acceptsDataLoss,
  })
  const error = kafkaErrorName(errorCode)
  if (error !== 'NONE') throw new CliError(exitCodeOf[error] ?? exitCodes.runtime, printable(errorMessage ?? error))
  return { nodeId, ...status }
}

function textOf(status: Status): string {
  if (status.state === 'active') return `node ${status.nodeId} is active`
  return status.state === 'removed'
    ? `node ${status.nodeId} has left the cluster`
    : printable(drainText(status as Drain))
}

async function showStatus(flags: Flags, status: Status): Promise<void> {
  const { nodeId, isRemovable, ...progress } = status
  const isLeaving = status.state === 'draining' || status.state === 'lost'
  await show(flags.output, {
    data: isLeaving ? { node: nodeId, ...progress, removable: isRemovable } : { node: nodeId, state: status.state },
    names: () => [status.state],
    table: () => `${textOf(status)}\n`,
  })
}
