/**
 * Finds the nodes of a cluster, and begins a backup on all of them at once. A node is known by the id that it reports,
 * and its backup uses that one connection, because an address may belong to a load balancer.
 */
import { setTimeout } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { beginBackupApi, endBackupApi, listNodesApi } from '../../broker/internal/messages.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { type BrokerConnection, openBroker } from '../client/broker-connection.ts'
import { kafkaSecurity } from '../client/client-config.ts'
import { isOneAddress } from '../client/one-address.ts'
import { noBrokerResponds } from '../client/unreachable.ts'
import { CliError, reasonOf } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'
import { SnapshotLostError } from './fetch.ts'
import type { Begun } from './node-copy.ts'

/** Timeout of a request. The broker may have to read a large file before it responds. */
const answerMsMax = 120_000
const beginAttemptsMax = 10
const beginPauseMs = 300
/** How long a run waits for its named node while the job of another node takes its set. */
const busyMsMax = 10 * 60_000
/** How long a node may take to connect, or to begin. The other nodes wait, and abandon a backup after an idle minute. */
const promptMsMax = 15_000
/** Connections to a load balancer for each node. One that picks at random then misses a node about once in 20,000 runs. */
const connectionsPerNode = 10

/** `named` also takes all nodes, but is meant to save the node at the first address even if the others fail. */
export type Reach = 'all' | 'named' | 'one'

export interface PinnedNode {
  readonly broker: BrokerConnection
  readonly begun: Begun
}

interface Reached {
  readonly address: Address
  readonly broker: BrokerConnection & { readonly close: () => void }
  readonly nodeId: number
  readonly clusterId: string | null
  readonly isShared: boolean
  /** The nodes that are up, at the addresses that they advertise. */
  readonly listed: readonly (Address & { readonly nodeId: number })[]
}

export class ClusterNodes implements Disposable {
  /** Why a node has no backup, if more is known than that it is down. */
  readonly failures = new Map<number, string>()
  /** The nodes that have begun a backup. */
  nodes: readonly PinnedNode[] = []
  /** Unset if the command asks for all nodes. */
  namedNodeId: number | undefined
  readonly #reached = new Map<number, Reached>()
  readonly #signal: AbortSignal

  constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  /** Connects to the nodes at the given addresses, and to all others that those list. */
  async connect(given: readonly Address[], reach: Reach): Promise<void> {
    const errors: unknown[] = []
    const reached = await Promise.all(given.map(at => this.#reach(at).catch(error => void errors.push(error))))
    const [first, ...rest] = reached.filter(node => node !== undefined)
    if (first === undefined)
      throw errors.find(error => error === unsupported) ?? noBrokerResponds(given.map(addressText).join(','), errors)
    const strangers = rest.filter(({ clusterId }) => reach === 'one' || clusterId !== first.clusterId)
    const found = [first, ...rest.filter(node => !strangers.includes(node))]
    for (const node of found) this.#add(node)
    for (const { broker } of strangers) broker.close()
    if (reach !== 'all') this.namedNodeId = first.nodeId
    else if (strangers[0] !== undefined) {
      const both = `${addressText(first.address)} and ${addressText(strangers[0].address)}`
      throw new CliError(exitCodes.usage, `${both} belong to different clusters; correct --brokers`)
    }
    if (reach === 'one') return refuseOneAddress(first)
    const listed = new Map(found.flatMap(node => node.listed).map(node => [node.nodeId, node]))
    const byAddress = Map.groupBy(listed.values(), addressText).values()
    await Promise.all([...byAddress].map(nodes => this.#connectListed(nodes, first)))
  }

  /**
   * Begins a backup on every node. If one refuses, as it does during another backup, all begin again after a random
   * pause. So the points in time stay close, and two runs do not divide the nodes between them.
   */
  async pin(): Promise<void> {
    const beganMs = performance.now()
    for (let attempts = 1; ; attempts++) {
      const answers = (await Promise.all([...this.#reached.values()].map(node => this.#begin(node)))).flat()
      const denied = answers.find(({ begun }) => begun.errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED)
      if (denied !== undefined) throw new CliError(exitCodes.denied, denied.begun.refusal ?? 'not allowed')
      const pinned = answers.filter(({ begun }) => begun.errorCode === 0)
      const isNamedBusy = this.#reached.size > 1 && /in progress/.test(this.failures.get(this.namedNodeId ?? -1) ?? '')
      const waits = isNamedBusy ? performance.now() - beganMs < busyMsMax : attempts < beginAttemptsMax
      this.nodes = pinned.sort((a, b) => a.begun.nodeId - b.begun.nodeId)
      if (pinned.length === answers.length || !waits) return
      if (attempts === beginAttemptsMax) note(`waiting for another backup of node ${this.namedNodeId}`)
      await Promise.all(
        pinned.map(({ broker, begun }) =>
          promptly(broker.ask(endBackupApi, 0, { backup: begun.backup })).catch(() => {}),
        ),
      )
      const pauseMs = attempts < beginAttemptsMax ? beginPauseMs : 10 * beginPauseMs
      await setTimeout(pauseMs * (0.5 + Math.random()), null, { signal: this.#signal })
    }
  }

  /** A node ends its backup when the connection closes. */
  [Symbol.dispose](): void {
    for (const { broker } of this.#reached.values()) broker.close()
  }

  /** `nodes` advertise one address. If they are several, it belongs to a load balancer. */
  async #connectListed(nodes: Reached['listed'], { clusterId, isShared }: Reached): Promise<void> {
    const lacking = () => nodes.filter(({ nodeId }) => !this.#reached.has(nodeId))
    const address = nodes[0] as Address
    let why = 'leads to another node'
    for (let left = nodes.length * connectionsPerNode; left > 0 && lacking().length > 0; left--) {
      this.#signal.throwIfAborted()
      const node = await this.#reach(address).catch(() => null)
      if (node?.clusterId === clusterId) this.#add(node)
      else {
        node?.broker.close()
        why = node === null ? 'does not respond' : 'leads to another cluster'
        break
      }
    }
    const advice = isShared ? '; give each node’s own address in --brokers' : ''
    for (const { nodeId } of lacking()) this.failures.set(nodeId, `${addressText(address)} ${why}${advice}`)
  }

  async #reach(address: Address): Promise<Reached> {
    const broker = await openBroker(address, kafkaSecurity(), answerMsMax, promptMsMax)
    try {
      const { brokers, clusterId } = await promptly(broker.ask(apis.metadata, 2, { topics: [] }))
      const { nodeId, nodes } = await promptly(broker.ask(listNodesApi, 0, {}).catch(() => Promise.reject(unsupported)))
      const isShared = brokers.some(each => each.nodeId === sharedBrokerId)
      // Only a user with Describe on the cluster gets the list that has the storage nodes.
      const listed = nodes.length > 0 || isShared ? nodes : brokers
      return { address, broker, nodeId, clusterId, isShared, listed }
    } catch (error) {
      broker.close()
      throw error
    }
  }

  #add(node: Reached): void {
    if (this.#reached.has(node.nodeId)) node.broker.close()
    else this.#reached.set(node.nodeId, node)
  }

  async #begin({ nodeId, broker: connection }: Reached): Promise<PinnedNode[]> {
    // The next attempt connects again, so a lost connection is treated as a lost point in time.
    const broker: BrokerConnection = {
      ask: (api, version, body) =>
        connection.ask(api, version, body).catch(error => {
          throw new SnapshotLostError(`the connection was lost (${reasonOf(error)})`)
        }),
    }
    try {
      const beginning = broker.ask(beginBackupApi, 0, { canCopyStore: true })
      const begun = await (this.#reached.size > 1 ? promptly(beginning) : beginning)
      if (begun.errorCode === 0) this.failures.delete(nodeId)
      else this.failures.set(nodeId, begun.refusal ?? 'it rejected the request')
      return [{ broker, begun }]
    } catch (error) {
      this.failures.set(nodeId, reasonOf(error))
      this.#reached.delete(nodeId)
      connection.close()
      return []
    }
  }
}

const unsupported = new CliError(
  exitCodes.runtime,
  'this broker does not support backups: it is not tidelog, or an older release',
)

async function refuseOneAddress({ address, isShared }: Reached): Promise<void> {
  if (!isShared || !(await isOneAddress(address))) return
  const fact = `${addressText(address)} is one address for a whole cluster`
  throw new CliError(exitCodes.usage, `${fact}; give the node’s own address with --brokers, or leave out --one-node`)
}

function promptly<T>(answer: Promise<T>): Promise<T> {
  const late = setTimeout(promptMsMax, null, { ref: false }).then(() => {
    throw new Error(`it has not responded for ${promptMsMax / 1000} s`)
  })
  return Promise.race([answer, late])
}
