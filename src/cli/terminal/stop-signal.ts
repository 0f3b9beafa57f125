/**
 * The signals that stop a broker: a signal from its supervisor, Ctrl-C, Ctrl-\, or the closing of its terminal. All of
 * them start the same graceful shutdown. Only a second, deliberate signal ends the process at once.
 */
import { constants } from 'node:os'

const stopSignals = ['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGBREAK'] as const
export type StopSignal = (typeof stopSignals)[number]

/** What a parent sends over the IPC channel where it cannot send SIGTERM. */
export const stopMessage = 'stop'

/**
 * SIGINTs this close together count as one Ctrl-C: npm forwards the signal to its scripts, which also get it from the
 * terminal.
 */
const sameKeystrokeMsMax = 1_000

/**
 * Resolves with the first stop signal. A second signal exits at once, with the code that shells use for that signal.
 *
 * A node that a parent tidelog process started ignores further signals. When a supervisor signals all processes, the
 * node gets one stop from the supervisor and another from its parent. The parent kills a node that takes too long.
 */
export function stopSignal(environment: NodeJS.ProcessEnv = process.env): Promise<StopSignal> {
  const hasParent = environment['TIDELOG_STOPS_WITH_PARENT'] === '1' && process.connected
  return new Promise(resolve => {
    let isFirst = true
    onStopSignals(signal => {
      if (!isFirst && !(hasParent && process.connected)) process.exit(128 + (constants.signals[signal] ?? 0))
      isFirst = false
      resolve(signal)
    }, environment)
    if (hasParent) {
      process.once('disconnect', () => {
        isFirst = false
        resolve('SIGTERM')
      })
      process.on('message', message => message === stopMessage && resolve('SIGTERM'))
      process.channel?.unref()
    }
  })
}

/**
 * Calls `onAsked` for each deliberate stop request. Duplicates of the same signal from npm or a closing terminal are
 * dropped.
 */
export function onStopSignals(
  onAsked: (signal: StopSignal) => void,
  environment: NodeJS.ProcessEnv = process.env,
): void {
  const { npm_lifecycle_event: npmScript } = environment
  let firstMs: number | null = null
  const onSignal = (signal: StopSignal) => {
    const nowMs = performance.now()
    const isEcho = signal === 'SIGINT' && npmScript !== undefined
    if (firstMs !== null) {
      // The kernel and the shell both send SIGHUP when a terminal closes.
      if (signal === 'SIGHUP' || (isEcho && nowMs - firstMs <= sameKeystrokeMsMax)) return
    }
    firstMs ??= nowMs
    onAsked(signal)
  }
  for (const signal of stopSignals) {
    if (signal !== 'SIGHUP' || !outlivesTerminal(environment)) process.on(signal, onSignal)
    else process.on(signal, () => undefined)
  }
  // Log rotation tools send SIGUSR2. Without a listener it would silently kill the process.
  process.on('SIGUSR2', () => undefined)
}

/**
 * Whether the process was started to survive the closing of its terminal, as with `nohup`. `nohup` ignores SIGHUP, but
 * Node resets that before it runs any code. So `bin/tidelog` sets TIDELOG_IGNORES_HANGUP if SIGHUP is ignored before
 * Node starts. The variable `_`, in which shells put the command that they started, also reveals `nohup`.
 */
export function outlivesTerminal(environment: NodeJS.ProcessEnv): boolean {
  const { TIDELOG_IGNORES_HANGUP: ignored, _: command = '' } = environment
  return ignored === '1' || /(^|\/)nohup$/.test(command)
}
