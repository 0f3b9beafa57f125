/** The nodes of a running `cluster start`: builds their command lines, and tracks nodes that are added or removed. */
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { changeNodeApi } from '../../broker/internal/messages.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { whileHeldSync } from '../../platform/disk/held-files.ts'
import { makeDataDir } from '../../server/data-dir/data-dir.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { CliError } from '../terminal/failure.ts'
import type { AddedNode } from './control-port.ts'
import { joinArgs, type LayoutOptions, type LocalNode, layOut, startArgs } from './layout.ts'
import { checkPorts } from './ports.ts'
import type { AddProcess, ProcessCommand } from './processes.ts'
import { highestIdOf, membersOf, type NewNodeOptions, nodesMax, type Roster, saveRoster } from './roster.ts'

export interface LocalClusterMembersOptions {
  readonly layout: LayoutOptions
  readonly program: ProcessCommand
  /** Extra flags for every node. */
  readonly flags: readonly string[]
  /** Assigned round-robin to the nodes that were not given a rack of their own. */
  readonly racks: readonly string[]
  /** The `HOST:PORT` that all brokers advertise. Null if each broker advertises its own address. */
  readonly oneAddress: string | null
}

export const joinMsMax = 60_000
const askMsMax = 5_000

/**
 * Matches the two messages with which a removed node stops: it read its removal in the metadata, or another node
 * refused it.
 */
const removalText = /this node was removed|was removed from the cluster and stops/

export class LocalClusterMembers {
  readonly #options: LocalClusterMembersOptions
  #roster: Roster
  /**
   * For each node, the last output line that may explain its exit: a fatal log entry, or a line that is not a log
   * entry.
   */
  readonly #lastWords = new Map<number, string>()
  /**
   * Added nodes that have not been ready yet. The callback gets null when the node is ready, or the reason why it
   * failed.
   */
  readonly #joining = new Map<number, (failure: string | null) => void>()
  readonly #ready = new Set<number>()
  /** Serializes additions, so that node ids are chosen one at a time. */
  #turn: Promise<unknown> = Promise.resolve()

  constructor(options: LocalClusterMembersOptions, roster: Roster) {
    this.#options = options
    this.#roster = roster
  }

  get nodes(): readonly LocalNode[] {
    return membersOf(this.#roster).map(nodeId => this.#placeOf(nodeId))
  }

  /**
   * The load balancer's targets: the ready brokers. If none is ready, all brokers are targets, because an unready one
   * may still serve `cluster recover`.
   */
  get balanced(): readonly LocalNode[] {
    const brokers = this.nodes.filter(node => this.#isBroker(node))
    const ready = brokers.filter(({ nodeId }) => this.#ready.has(nodeId))
    return ready.length > 0 ? ready : brokers
  }

  commandOf(node: LocalNode): ProcessCommand {
    const { layout, program, flags, racks, oneAddress } = this.#options
    const added = this.#roster.added.find(({ nodeId }) => nodeId === node.nodeId)
    const rack = added?.rack ?? racks[(node.nodeId - 1) % racks.length]
    const more = [
      ...flags,
      ...(oneAddress !== null && this.#isBroker(node) ? [`--advertise=${oneAddress}`] : []),
      ...(rack === undefined ? [] : [`--rack=${rack}`]),
      ...(added?.roles === undefined ? [] : [`--roles=${added.roles}`]),
    ]
    if (added !== undefined) return [...program, ...joinArgs(node, this.nodes, more)]
    return [...program, ...startArgs(node, layOut({ ...layout, nodes: this.#roster.founders }), more)]
  }

  /** Adds a node. Resolves when the node serves clients. */
  async add(wishes: NewNodeOptions, addProcess: AddProcess): Promise<AddedNode> {
    const enrolled = this.#turn.then(() => this.#enroll(wishes))
    this.#turn = enrolled.catch(() => undefined)
    const node = await enrolled
    const { nodeId } = node
    const joined = new Promise<string | null>(resolve => this.#joining.set(nodeId, resolve))
    const pid = addProcess(nodeId, this.commandOf(node))
    if (pid === null)
      throw new CliError(exitCodes.runtime, `the cluster is stopping; node ${nodeId} joins at its next start`)
    const failure = await Promise.race([joined, sleep(joinMsMax, undefined, { ref: false })])
    if (failure === null) return { ...node, pid }
    if (failure !== undefined) throw new CliError(exitCodes.config, `node ${nodeId} did not start: ${failure}`)
    throw new CliError(
      exitCodes.unhealthy,
      `node ${nodeId} has not joined yet, and keeps trying; see the cluster’s log`,
    )
  }

  onLine(nodeId: number, line: string): void {
    if (!line.startsWith('{') || line.includes('"level":"fatal"')) this.#lastWords.set(nodeId, line)
  }

  onReady(nodeId: number): void {
    this.#ready.add(nodeId)
    this.#joining.get(nodeId)?.(null)
    this.#joining.delete(nodeId)
  }

  /** Handles a node's exit. Returns why the node is no longer a member, or null if it still is one. */
  onEnded(nodeId: number, code: number | null): string | null {
    const lastWords = this.#lastWords.get(nodeId) ?? ''
    this.#lastWords.delete(nodeId)
    this.#ready.delete(nodeId)
    if (code !== exitCodes.config && code !== exitCodes.usage) return null
    const { added, removed } = this.#roster
    if (removalText.test(lastWords)) {
      this.#save({ ...this.#roster, removed: [...removed, nodeId] })
      return 'it was removed from the cluster'
    }
    const tell = this.#joining.get(nodeId)
    if (tell === undefined) return null
    this.#joining.delete(nodeId)
    tell(lastWords.replace(/^tidelog: /, ''))
    const { dataDir } = this.#placeOf(nodeId)
    // If the node has an identity file, the cluster knows it, and a later `cluster start` must run it.
    if (existsSync(join(dataDir, 'identity'))) return null
    whileHeldSync(() => rmSync(dataDir, { recursive: true, force: true }))
    this.#save({ ...this.#roster, added: added.filter(node => node.nodeId !== nodeId) })
    return 'it could not join the cluster'
  }

  async #enroll({ rack, roles }: NewNodeOptions): Promise<LocalNode> {
    if (this.nodes.length >= nodesMax)
      throw new CliError(exitCodes.usage, `a cluster on one machine has ${nodesMax} nodes at most`)
    let nodeId = highestIdOf(this.#roster) + 1
    while (existsSync(this.#placeOf(nodeId).dataDir) || (await this.#isKnown(nodeId))) nodeId++
    const node = this.#placeOf(nodeId)
    await checkPorts([node])
    await makeDataDir(node.dataDir)
    const added = { nodeId, ...(rack !== undefined && { rack }), ...(roles !== undefined && { roles }) }
    this.#save({ ...this.#roster, added: [...this.#roster.added, added] })
    // A later start must run the node that is about to join, also after a power loss.
    await syncFolder(this.#options.layout.dataDir)
    return node
  }

  /**
   * Whether the cluster already has a node with this id. A node that the operator started with `--join` must not be
   * replaced. Also returns false if the cluster does not respond.
   */
  async #isKnown(nodeId: number): Promise<boolean> {
    const { sendToAnyBroker } = await import('./any-broker.ts')
    const asking = { brokers: this.nodes.map(({ kafka }) => `localhost:${kafka}`).join(','), waitMs: askMsMax }
    const request = { nodeId, action: 'describe', acceptsDataLoss: false }
    const response = await sendToAnyBroker(asking, changeNodeApi, request).catch(() => null)
    return response !== null && kafkaErrorName(response.errorCode) === 'NONE'
  }

  #isBroker(node: LocalNode): boolean {
    return this.#roster.added.find(({ nodeId }) => nodeId === node.nodeId)?.roles?.includes('broker') ?? true
  }

  #placeOf(nodeId: number): LocalNode {
    return layOut({ ...this.#options.layout, nodes: nodeId }).at(-1) as LocalNode
  }

  #save(roster: Roster): void {
    saveRoster(this.#options.layout.dataDir, roster)
    this.#roster = roster
  }
}
