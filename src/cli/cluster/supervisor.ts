/**
 * A pure state machine that keeps the processes of a local cluster running. It takes process events and returns
 * effects.
 *
 *     starting ── ready line ──▶ ready ── ends ──▶ resting ── a second ──▶ starting …
 *                                          └──▶ given up: the same error would recur, or restarts are disabled
 *
 * A stop signals all nodes at once. A node that has not exited by the timeout is killed. That is safe, because the
 * records it acknowledged are on its disk.
 */
import { backoffMs } from '../../base/backoff.ts'
import { exitCodes } from '../../base/errors.ts'
import { unreachable } from '../../base/invariant.ts'

export type Phase = 'starting' | 'ready' | 'resting' | 'given up'

interface Supervised {
  phase: Phase
  /** How many times in a row the node's process has exited without becoming ready. */
  failures: number
  /** The node was added to the running cluster and has not been ready yet. */
  isNew?: boolean
}

export interface Supervisor {
  readonly nodes: Map<number, Supervised>
  readonly restarts: boolean
  /** How many nodes may fail permanently during startup without stopping the others. */
  readonly mayLack: number
  /** Whether all nodes have been ready at least once. */
  wasWhole: boolean
  isStopping: boolean
  exitCode: number
}

export type SupervisorEvent =
  | { readonly type: 'start' }
  /** The node printed its ready line: it serves clients. */
  | { readonly type: 'ready'; readonly node: number }
  | {
      readonly type: 'ended'
      readonly node: number
      readonly code: number | null
      readonly signal: string | null
      /** Set if the node is no longer a member. Its exit is then not a failure. */
      readonly whyLeft?: string
    }
  | { readonly type: 'add'; readonly node: number }
  | { readonly type: 'rested'; readonly node: number }
  | { readonly type: 'stop' }
  /** The stop timed out, or the user requested a stop a second time. */
  | { readonly type: 'stop now' }

export type SupervisorEffect =
  | { readonly do: 'spawn'; readonly node: number }
  | { readonly do: 'ask to stop' | 'kill'; readonly node: number }
  /** Starts the restart delay. The driver sends the event `rested` after `ms`. */
  | { readonly do: 'rest'; readonly node: number; readonly ms: number }
  /** Starts the stop timeout. The driver sends the event `stop now` after `ms`. */
  | { readonly do: 'limit the stop'; readonly ms: number }
  | { readonly do: 'say'; readonly text: string }
  /** All nodes are ready: for the first time, or again. */
  | { readonly do: 'whole'; readonly again: boolean }
  | { readonly do: 'end'; readonly exitCode: number }

export const restMs = 1_000
export const restMsMax = 30_000
/** The stop timeout. Longer than a node needs to finish its in-flight requests. */
export const stopMsMax = 15_000

/**
 * Exit codes of errors that would recur after a restart: an invalid setting, a damaged data directory, a broken disk.
 */
const lasting: ReadonlySet<number | null> = new Set([exitCodes.usage, exitCodes.storage, exitCodes.config])

export function newSupervisor(nodes: readonly number[], restarts: boolean, mayLack = 0): Supervisor {
  return {
    nodes: new Map(nodes.map(node => [node, { phase: 'starting', failures: 0 }])),
    restarts,
    mayLack,
    wasWhole: false,
    isStopping: false,
    exitCode: exitCodes.ok,
  }
}

export function step(supervisor: Supervisor, event: SupervisorEvent): SupervisorEffect[] {
  switch (event.type) {
    case 'start':
      return [...supervisor.nodes.keys()].map(node => ({ do: 'spawn', node }))
    case 'add':
      if (supervisor.isStopping) return []
      supervisor.nodes.set(event.node, { phase: 'starting', failures: 0, isNew: true })
      return [{ do: 'spawn', node: event.node }]
    case 'ready':
      return onReady(supervisor, event.node)
    case 'ended':
      return onEnded(supervisor, event)
    case 'rested': {
      const node = supervisor.nodes.get(event.node)
      if (supervisor.isStopping || node?.phase !== 'resting') return []
      node.phase = 'starting'
      return [{ do: 'spawn', node: event.node }]
    }
    case 'stop':
      return supervisor.isStopping ? step(supervisor, { type: 'stop now' }) : stop(supervisor, exitCodes.ok)
    case 'stop now':
      return running(supervisor).flatMap((node): SupervisorEffect[] => [
        { do: 'say', text: `node ${node} has not stopped yet and is killed` },
        { do: 'kill', node },
      ])
    default:
      return unreachable(event)
  }
}

function onReady(supervisor: Supervisor, nodeId: number): SupervisorEffect[] {
  const node = supervisor.nodes.get(nodeId)
  if (node?.phase !== 'starting') return []
  node.phase = 'ready'
  node.failures = 0
  if (node.isNew === true) {
    node.isNew = false
    return [{ do: 'say', text: `node ${nodeId} has joined` }]
  }
  const again = supervisor.wasWhole
  const told: SupervisorEffect[] = again ? [{ do: 'say', text: `node ${nodeId} is back` }] : []
  return [...told, ...whenWhole(supervisor)]
}

function whenWhole(supervisor: Supervisor): SupervisorEffect[] {
  const again = supervisor.wasWhole
  const isAwaited = ({ phase }: Supervised) => phase !== 'ready' && (again || phase !== 'given up')
  if (supervisor.isStopping || [...supervisor.nodes.values()].some(isAwaited)) return []
  supervisor.wasWhole = true
  return [{ do: 'whole', again }]
}

function onEnded(
  supervisor: Supervisor,
  { node: nodeId, code, signal, whyLeft }: Extract<SupervisorEvent, { type: 'ended' }>,
): SupervisorEffect[] {
  const node = supervisor.nodes.get(nodeId)
  if (node === undefined) return []
  const wasReady = node.phase === 'ready'
  const how = `node ${nodeId} ended (${signal ?? `exit code ${code}`})`
  if (supervisor.isStopping) {
    node.phase = 'given up'
    return endWhenAllAre(supervisor)
  }
  if (whyLeft !== undefined) {
    supervisor.nodes.delete(nodeId)
    const whole = supervisor.wasWhole ? [] : whenWhole(supervisor)
    return [{ do: 'say', text: `${how} and is not started again: ${whyLeft}` }, ...whole, ...endWhenAllAre(supervisor)]
  }
  if (lasting.has(code) || !supervisor.restarts) {
    node.phase = 'given up'
    const exitCode = code === null || code === exitCodes.ok ? exitCodes.runtime : code
    // Stop the whole cluster if more than `mayLack` nodes fail before it has ever been ready.
    const givenUp = [...supervisor.nodes.values()].filter(({ phase }) => phase === 'given up').length
    if (!supervisor.wasWhole && givenUp > supervisor.mayLack) {
      const text = `${how} before the cluster was ready, so the other nodes are stopped; see its log above`
      return [{ do: 'say', text }, ...stop(supervisor, exitCode)]
    }
    const why = lasting.has(code) ? 'it would fail with the same error' : '--no-restart is set'
    const text = `${how} and is not restarted: ${why}`
    supervisor.exitCode = exitCode
    return [{ do: 'say', text }, ...whenWhole(supervisor), ...endWhenAllAre(supervisor)]
  }
  node.phase = 'resting'
  const ms = wasReady ? restMs : backoffMs(node.failures++, restMs, restMsMax)
  const text = `${how}; restarting it in ${ms === restMs ? 'a second' : `${ms / 1000} seconds`}`
  return [
    { do: 'say', text },
    { do: 'rest', node: nodeId, ms },
  ]
}

function stop(supervisor: Supervisor, exitCode: number): SupervisorEffect[] {
  supervisor.isStopping = true
  supervisor.exitCode = exitCode
  const asked = running(supervisor)
  for (const node of supervisor.nodes.values()) if (node.phase === 'resting') node.phase = 'given up'
  if (asked.length === 0) return [{ do: 'end', exitCode }]
  return [...asked.map(node => ({ do: 'ask to stop', node }) as const), { do: 'limit the stop', ms: stopMsMax }]
}

/** The nodes that currently have a process. */
function running({ nodes }: Supervisor): number[] {
  return [...nodes].flatMap(([id, { phase }]) => (phase === 'starting' || phase === 'ready' ? [id] : []))
}

function endWhenAllAre(supervisor: Supervisor): SupervisorEffect[] {
  const isOver = [...supervisor.nodes.values()].every(({ phase }) => phase === 'given up')
  return isOver ? [{ do: 'end', exitCode: supervisor.exitCode }] : []
}
