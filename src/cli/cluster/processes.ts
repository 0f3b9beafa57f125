/**
 * Performs what the supervisor decides: processes, timers, signals, and what people see of it. A node's own words come on standard
 * error, with its number before them.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { newSupervisor, type SupervisorEffect, type SupervisorEvent, step } from './supervisor.ts'

/** A program and its arguments. */
export type ProcessCommand = readonly [string, ...string[]]

/** Starts one more node and returns its process id; null during a stop. */
export type AddProcess = (node: number, command: ProcessCommand) => number | null

export interface ProcessesOptions {
  /** By the node's number. */
  readonly commands: ReadonlyMap<number, ProcessCommand>
  readonly restarts: boolean
  /** As of a `Supervisor`. */
  readonly mayLack?: number
  readonly environmentOf: (node: number) => NodeJS.ProcessEnv
  /** A line of a node; null: they write where this process does. */
  readonly onLine: ((node: number, line: string) => void) | null
  /** The line by which a node says that clients are served. */
  readonly onReady?: (node: number, line: string) => void
  /** Returns why the node has left the cluster, or null if it has not. */
  readonly onEnded?: (node: number, code: number | null) => string | null
  /** Something that a node has sent over its channel. */
  readonly onMessage?: (message: unknown) => void
  /** Of the cluster as a whole. */
  readonly say: (text: string) => void
  /** Every node has a process: for the first time. */
  readonly onStarted: (pids: ReadonlyMap<number, number>, add: AddProcess) => void
  /** Every node is ready; `again` where that was so before. */
  readonly onWhole: (again: boolean) => void
}

const readyLine = /^tidelog ready /

/** Told to nodes so that none outlives whoever runs it: see `stop-signal.ts`. */
const environment = { TIDELOG_STOPS_WITH_PARENT: '1' }

/** This very program, as it was started. */
export function ownProgram(): ProcessCommand {
  return [process.execPath, ...process.execArgv, process.argv[1] as string]
}

/** Runs the nodes until the end of all; `stopped` gives an event for each time that somebody asks for it. */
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
        case 'spawn':
          children.set(effect.node, start({ ...options, commands }, effect.node, happen))
          return
        case 'ask to stop':
          children.get(effect.node)?.kill('SIGTERM')
          return
        case 'kill':
          children.get(effect.node)?.kill('SIGKILL')
          return
        case 'rest':
          later(effect.ms, { type: 'rested', node: effect.node })
          return
        case 'limit the stop':
          later(effect.ms, { type: 'stop now' })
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
    // A Ctrl-C goes to all that the terminal runs, and a node takes a second signal for impatience.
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
  // Closed when it has ended and its last words are read.
  child.on('error', error => line(error.message))
  child.on('close', (code, signal) => {
    const whyLeft = onEnded?.(node, code) ?? null
    happen({ type: 'ended', node, code, signal, ...(whyLeft !== null && { whyLeft }) })
  })
  return child
}
