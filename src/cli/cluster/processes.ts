/**
 * The driver for `supervisor.ts`: performs its effects with processes, timers, signals and messages to the user. Each
 * node's own output goes to standard error, prefixed with its node id.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { stopMessage } from '../terminal/stop-signal.ts'
import { newSupervisor, type SupervisorEffect, type SupervisorEvent, step } from './supervisor.ts'

/** A program and its arguments. */
export type ProcessCommand = readonly [string, ...string[]]

/** Starts one more node and returns its process id. Returns null if the cluster is stopping. */
export type AddProcess = (node: number, command: ProcessCommand) => number | null

export interface ProcessesOptions {
  /** The command of each node, by node id. */
  readonly commands: ReadonlyMap<number, ProcessCommand>
  readonly restarts: boolean
  /** How many nodes may fail permanently during startup. See `Supervisor.mayLack`. */
  readonly mayLack?: number
  readonly environmentOf: (node: number) => NodeJS.ProcessEnv
  /** Receives each output line of a node. If null, the nodes write to this process's standard error. */
  readonly onLine: ((node: number, line: string) => void) | null
  /** Receives the line with which a node announces that it serves clients. */
  readonly onReady?: (node: number, line: string) => void
  /** Called when a node exits. Returns why the node has left the cluster, or null if it has not. */
  readonly onEnded?: (node: number, code: number | null) => string | null
  /** Receives a message that a node sent over its IPC channel. */
  readonly onMessage?: (message: unknown) => void
  /** Prints a status message about the cluster as a whole. */
  readonly say: (text: string) => void
  /** Called once, when the processes of all nodes have been spawned. */
  readonly onStarted: (pids: ReadonlyMap<number, number>, add: AddProcess) => void
  /** Called when all nodes are ready. `again` is true if they have all been ready before. */
  readonly onWhole: (again: boolean) => void
}

const readyLine = /^tidelog ready /

/** Makes each node stop when its parent process ends. See `stop-signal.ts`. */
const environment = { TIDELOG_STOPS_WITH_PARENT: '1' }

/** The command that started this program, without its arguments. */
export function ownProgram(): ProcessCommand {
  return [process.execPath, ...process.execArgv, process.argv[1] as string]
}

/**
 * Runs the nodes until all have exited, and resolves to the exit code. `onStop` registers a callback that must be
 * called for each stop request.
 */
export function runProcesses(options: ProcessesOptions, onStop: (ask: () => void) => void): Promise<number> {
  const supervisor = newSupervisor([...options.commands.keys()], options.restarts, options.mayLack)
  const commands = new Map(options.commands)
  const children = new Map<number, ChildProcess>()
  return new Promise(resolve => {
    const happen = (event: SupervisorEvent): void => {
      for (const effect of step(supervisor, event)) perform(effect)
    }
    const later = (ms: number, event: SupervisorEvent) => setTimeout(() => happen(event), ms)
    const perform = (effect: SupervisorEffect): void => {
      switch (effect.do) {
        case 'spawn': {
          const child = start({ ...options, commands }, effect.node, happen)
          if (children.has(effect.node) && child.pid !== undefined)
            options.say(`node ${effect.node} now has the process id ${child.pid}`)
          children.set(effect.node, child)
          return
        }
        case 'ask to stop':
          // On Windows every signal kills. The message fails only if the node has ended.
          if (process.platform === 'win32') children.get(effect.node)?.send(stopMessage, () => {})
          else children.get(effect.node)?.kill('SIGTERM')
          return
        case 'kill':
          children.get(effect.node)?.kill('SIGKILL')
          return
        case 'rest':
          later(effect.ms, { type: 'rested', node: effect.node })
          return
        case 'limit the stop':
          // Running nodes keep this process alive. After the last one, nothing waits for the limit.
          later(effect.ms, { type: 'stop now' }).unref()
          return
        case 'say':
          options.say(effect.text)
          return
        case 'whole':
          options.onWhole(effect.again)
          return
        case 'end':
          resolve(effect.exitCode)
      }
    }
    const add: AddProcess = (node, command) => {
      commands.set(node, command)
      children.delete(node)
      happen({ type: 'add', node })
      return children.get(node)?.pid ?? null
    }
    onStop(() => happen({ type: 'stop' }))
    happen({ type: 'start' })
    options.onStarted(new Map([...children].map(([node, { pid }]) => [node, pid ?? 0])), add)
  })
}

function start(options: ProcessesOptions, node: number, happen: (event: SupervisorEvent) => void) {
  const { commands, environmentOf, onLine, onReady, onEnded, onMessage } = options
  const [file, ...words] = commands.get(node) as ProcessCommand
  const child = spawn(file, words, {
    env: { ...environmentOf(node), ...environment },
    stdio: ['ignore', 'pipe', onLine === null ? 'inherit' : 'pipe', 'ipc'],
    // Use a separate process group. Otherwise Ctrl-C would reach the node directly, and the node would treat the
    // supervisor's signal as a second one and skip its graceful shutdown.
    detached: process.platform !== 'win32',
  })
  const { stdout, stderr } = child as { readonly stdout: Readable; readonly stderr: Readable | null }
  const line = (text: string) => (onLine === null ? process.stderr.write(`${text}\n`) : onLine(node, text))
  if (stderr !== null) createInterface({ input: stderr }).on('line', line)
  createInterface({ input: stdout }).on('line', text => {
    if (!readyLine.test(text)) return line(text)
    onReady?.(node, text)
    happen({ type: 'ready', node })
  })
  if (onMessage !== undefined) child.on('message', onMessage)
  // Use `close` for the exit: it fires after the process has ended and all its output has been read.
  child.on('error', error => line(error.message))
  child.on('close', (code, signal) => {
    const whyLeft = onEnded?.(node, code) ?? null
    happen({ type: 'ended', node, code, signal, ...(whyLeft !== null && { whyLeft }) })
  })
  return child
}
