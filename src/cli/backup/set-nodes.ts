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
import { noBrokerResponds } from '../client/unreachable.ts'
import { CliError, reasonOf } from '../terminal/failure.ts'
import { SnapshotLostError } from './fetch.ts'
import { answerMsMax, type Begun, beginAttemptsMax, beginPauseMs } from './node-copy.ts'

/** How long a node may take to connect, or to begin. The other nodes wait, and abandon a backup after an idle minute. */
const promptMsMax = 15_000
/** Connections to a load balancer for each node. One that picks at random then misses a node about once in 20,000 runs. */
const connectionsPerNode = 10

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
  readonly #nodes = new Map<number, Reached>()
  readonly #signal: AbortSignal

  constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  /** Connects to the nodes at the given addresses, and to all others that those list. */
  async connect(given: readonly Address[]): Promise<void> {
    const errors: unknown[] = []
    const found = (await Promise.all(given.map(at => this.#reach(at).catch(error => void errors.push(error))))).filter(
      node => node !== undefined,
    )
    for (const node of found) this.#add(node)
    const [first] = found
    if (first === undefined) throw noBrokerResponds(given.map(addressText).join(','), errors)
    const stranger = found.find(({ clusterId }) => clusterId !== first.clusterId)
    if (stranger !== undefined) {
      const both = `${addressText(first.address)} and ${addressText(stranger.address)}`
      throw new CliError(exitCodes.usage, `${both} belong to different clusters; correct --brokers`)
    }
    const listed = new Map(found.flatMap(node => node.listed).map(node => [node.nodeId, node]))
    const byAddress = Map.groupBy(listed.values(), addressText).values()
    await Promise.all([...byAddress].map(nodes => this.#connectListed(nodes, first)))
  }

  /**
   * Begins a backup on every node. If one refuses, as it does during another backup, all begin again after a random
   * pause. So the points in time stay close, and two runs do not divide the nodes between them.
   */
  async pin(): Promise<PinnedNode[]> {
    for (let attempts = 1; ; attempts++) {
      const answers = (await Promise.all([...this.#nodes.values()].map(node => this.#begin(node)))).flat()
      for (const { begun } of answers) refuseUnsuited(begun)
      const pinned = answers.filter(({ begun }) => begun.errorCode === 0)
      if (pinned.length === answers.length || attempts === beginAttemptsMax) return pinned
      await Promise.all(
        pinned.map(({ broker, begun }) =>
          promptly(broker.ask(endBackupApi, 0, { backup: begun.backup })).catch(() => {}),
        ),
      )
      await setTimeout(beginPauseMs * (0.5 + Math.random()), null, { signal: this.#signal })
    }
  }

  /** A node ends its backup when the connection closes. */
  [Symbol.dispose](): void {
    for (const { broker } of this.#nodes.values()) broker.close()
  }

  /** `nodes` advertise one address. If they are several, it belongs to a load balancer. */
  async #connectListed(nodes: Reached['listed'], { clusterId, isShared }: Reached): Promise<void> {
    const lacking = () => nodes.filter(({ nodeId }) => !this.#nodes.has(nodeId))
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
      const { nodeId, nodes } = await promptly(broker.ask(listNodesApi, 0, {}))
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
    if (this.#nodes.has(node.nodeId)) node.broker.close()
    else this.#nodes.set(node.nodeId, node)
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
      const begun = await promptly(broker.ask(beginBackupApi, 0, { canCopyStore: true }))
      if (begun.errorCode === 0) this.failures.delete(nodeId)
      else this.failures.set(nodeId, begun.refusal ?? 'it rejected the request')
      return [{ broker, begun }]
    } catch (error) {
      this.failures.set(nodeId, reasonOf(error))
      this.#nodes.delete(nodeId)
      connection.close()
      return []
    }
  }
}

function refuseUnsuited({ errorCode, refusal, statelessStore }: Begun): void {
  if (errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED)
    throw new CliError(exitCodes.denied, refusal ?? 'not allowed')
  if (statelessStore === '') return
  const fact = 'the cluster is stateless, so its object store has all data'
  throw new CliError(exitCodes.usage, `${fact}; give --store '${statelessStore}' instead of --all-nodes`)
}

function promptly<T>(answer: Promise<T>): Promise<T> {
  const late = setTimeout(promptMsMax, null, { ref: false }).then(() => {
    throw new Error(`it has not responded for ${promptMsMax / 1000} s`)
  })
  return Promise.race([answer, late])
}
