/**
 * The routed request of the Kafka client, the command line and links: to any broker, a node, a partition's leader or a
 * coordinator. Each of them brings a `Transport` with its connections and its errors, and says how long to retry.
 */
import { InvariantViolation } from '../base/invariant.ts'
import type { Clock } from '../io/clock.ts'
import { pause, type Retries, unlessAborted } from '../io/waits.ts'
import { type Api, apis } from './api-keys.ts'
import { kafkaErrors } from './kafka-errors.ts'
import { coordinatorKeyTypes } from './messages/find-coordinator.ts'
import type { Body, Draft } from './messages/schema.ts'

export interface Broker {
  /** -1 for an address that the user gave. */
  readonly nodeId: number
  readonly host: string
  readonly port: number
  /** Includes the node id, because several brokers may be behind one address. */
  readonly key: string
}

export interface LedPartition {
  readonly topic: string
  readonly partition: number
  /** The node id from the caller's metadata, or -1 if there is no leader. */
  readonly leader: number
  /** With the leader's epoch, a broker that has another one refuses the request. */
  readonly epoch?: number
}

export interface CoordinatorRoute {
  readonly kind: 'group' | 'transaction'
  readonly id: string
}

/** A number is a node id. */
export type Route = 'any' | number | LedPartition | CoordinatorRoute

export type ClusterMetadata = Body<typeof apis.metadata.response>
type Coded = { readonly errorCode: number; readonly errorMessage?: string | null }
type Send = <A extends Api>(broker: Broker, api: A, body: Draft<A['request']>) => Promise<Body<A['response']>>

export interface Transport {
  /** For messages, such as `the source`. */
  readonly name: string
  readonly clock: Clock
  /** Makes one attempt at Metadata, FindCoordinator or ListOffsets. */
  readonly send: Send
  /** The error for a part of a response, or for one that is missing. `action` completes "Cannot …". */
  refusal(action: string, part: Coded | undefined, place?: { topic: string; partition: number }): unknown
  /** The error for a request that has nowhere to go. */
  noRoute(fact: string, missing: 'leader' | 'broker'): unknown
  /** With this, a request for any broker tries them all in turn. Without it, it makes one attempt at one broker. */
  allFailed?(errors: unknown[]): unknown
  /** Such a broker is asked only if all are avoided. */
  isAvoided?(broker: Broker): boolean
  /** Called before each lookup of leaders or of a coordinator. */
  onLookup?(): void
  /** A cluster whose storage nodes alone are up lists no brokers, and can still be administered. */
  readonly acceptsNoBrokers?: boolean
}

export interface LeaderOptions {
  readonly retries?: Retries
  /** Its reason becomes the error of the partitions that have no result yet. */
  readonly signal?: AbortSignal
}

/** Why a partition has no result. `isRefused` if its leader has responded. */
export interface Failed {
  readonly error: unknown
  readonly isRefused: boolean
}

type Indexed = { readonly partitionIndex: number }
/** The list of topics in requests and responses such as ListOffsets and DeleteRecords. */
type Topics<Part, Name = string> = readonly { readonly name: Name; readonly partitions: readonly Part[] }[]

interface LeaderRequest<Asked, Fields, Part> extends LeaderOptions {
  /** Completes "Cannot … TOPIC". */
  readonly action: string
  /** What the request says about a partition, apart from its index. */
  fieldsOf(partition: Asked): Fields
  send(leader: Broker, topics: Topics<Fields & Indexed>): Promise<{ readonly topics: Topics<Part> }>
}

/** How long a broker may take to look up an offset in an object store. */
const listOffsetsMsMax = 30_000

const addressOf = ({ host, port }: Pick<Broker, 'host' | 'port'>) => `${host}:${port}`

export function brokerAt({ nodeId, host, port }: Omit<Broker, 'key'>): Broker {
  return { nodeId, host, port, key: `${nodeId}@${addressOf({ host, port })}` }
}

export class Router {
  readonly seeds: readonly Broker[]
  /** Gets the requests for any broker. */
  current: Broker
  /** By node id, from the latest metadata. */
  brokers: ReadonlyMap<number, Broker> = new Map()
  readonly #transport: Transport

  constructor(seeds: readonly Pick<Broker, 'host' | 'port'>[], transport: Transport) {
    this.seeds = seeds.map(({ host, port }) => brokerAt({ nodeId: -1, host, port }))
    this.current = this.seeds[0] as Broker
    this.#transport = transport
  }

  /** Calls `send` with the broker of the route. */
  async ask<Response>(route: Route, send: (broker: Broker) => Promise<Response>): Promise<Response> {
    if (route !== 'any') return send(await this.locate(route))
    const { allFailed } = this.#transport
    if (allFailed === undefined) return send(this.current)
    const byAddress = Map.groupBy([this.current, ...this.#candidates()], addressOf)
    const inTurn = Array.from(byAddress.values(), ([first]) => first as Broker)
    const askNext = (broker: Broker, index: number) =>
      send(broker).catch(error => {
        this.current = inTurn[(index + 1) % inTurn.length] as Broker
        throw error
      })
    return askAny(inTurn, askNext, allFailed)
  }

  async locate(route: Exclude<Route, 'any'>): Promise<Broker> {
    const { name, noRoute, refusal, send, onLookup } = this.#transport
    if (typeof route === 'number') {
      const broker = this.brokers.get(route)
      if (broker === undefined) throw noRoute(`broker ${route} of ${name} is down`, 'broker')
      return broker
    }
    if ('leader' in route) {
      if (route.leader < 0) throw noRoute(`partition ${route.partition} of ${route.topic} has no leader`, 'leader')
      return this.locate(route.leader)
    }
    onLookup?.()
    const body = { key: route.id, keyType: coordinatorKeyTypes[route.kind] }
    const found = await this.ask('any', broker => send(broker, apis.findCoordinator, body))
    if (found.errorCode !== 0) throw refusal(`find the coordinator of the ${route.kind} ${route.id}`, found)
    return brokerAt(found)
  }

  /** Describes the named topics, or all, and updates `brokers`. */
  async metadata(names: readonly string[] | null, allowAutoTopicCreation = false): Promise<ClusterMetadata> {
    const { name, noRoute, send, onLookup, acceptsNoBrokers } = this.#transport
    if (names !== null) onLookup?.()
    const body = { topics: names?.map(topic => ({ name: topic })) ?? null, allowAutoTopicCreation }
    const metadata = await this.ask('any', broker => send(broker, apis.metadata, body))
    // Such a broker knows no topic either, which would look as if all were deleted.
    if (metadata.brokers.length === 0 && !acceptsNoBrokers) {
      this.moveOn()
      throw noRoute(`${name} lists no brokers, as happens while it starts`, 'broker')
    }
    this.brokers = new Map(metadata.brokers.map(broker => [broker.nodeId, brokerAt(broker)]))
    return metadata
  }

  /** Lets another broker answer from now on, because this one may be cut off from its cluster. */
  moveOn(): void {
    const all = this.#candidates()
    const well = all.filter(broker => !this.#transport.isAvoided?.(broker))
    this.current = well.find(broker => addressOf(broker) !== addressOf(this.current)) ?? well[0] ?? (all[0] as Broker)
  }

  /** Asks all leaders at once, and follows those that move. Returns each partition's part, in the given order. */
  async askLeaders<Asked extends LedPartition, Fields, Part extends Indexed & Coded>(
    partitions: readonly Asked[],
    request: LeaderRequest<NoInfer<Asked>, Fields, Part>,
  ): Promise<(Part | Failed)[]> {
    const { action, fieldsOf, send, retries, signal = new AbortController().signal } = request
    const { clock, refusal } = this.#transport
    const results = new Map<number, Part | Failed>()
    let open = partitions.map((asked, at) => ({ ...asked, at }))
    const askLeader = async (share: typeof open) => {
      const byTopic = Map.groupBy(share, ({ topic }) => topic)
      const topics = Array.from(byTopic, ([name, some]) => ({
        name,
        partitions: some.map(one => ({ ...fieldsOf(one), partitionIndex: one.partition })),
      }))
      try {
        signal.throwIfAborted()
        const response = this.ask(share[0] as Asked, leader => send(leader, topics))
        const partOf = indexOf(await unlessAborted(response, signal))
        for (const { topic, partition, at } of share) {
          const part = partOf(topic, partition)
          if (part?.errorCode === 0) results.set(at, part)
          else results.set(at, { error: refusal(`${action} ${topic}`, part, { topic, partition }), isRefused: true })
        }
      } catch (error) {
        for (const { at } of share) results.set(at, { error, isRefused: false })
      }
    }
    for (let count = 0; ; count++) {
      const shares = Map.groupBy(open, ({ leader, at }) => (leader < 0 ? `none ${at}` : leader))
      await Promise.all(Array.from(shares.values(), askLeader))
      open = open.filter(({ at }) => {
        const result = results.get(at) as Part | Failed
        return 'error' in result && !signal.aborted && retries?.mayRetry(result.error, count)
      })
      if (retries === undefined || open.length === 0) return partitions.map((_, at) => results.get(at) as Part | Failed)
      await pause(clock, retries.gapMs, signal)
      // If the lookup fails, the former leaders may still respond.
      if (!signal.aborted) open = await unlessAborted(this.#withNewLeaders(open), signal).catch(() => open)
    }
  }

  /** Each partition's offset of a timestamp, or of one of `listOffsetsTimes`. -1 if no record is that late. */
  async offsets(
    partitions: readonly LedPartition[],
    timestamp: number,
    options: LeaderOptions & { readonly isolationLevel?: number; readonly send?: Send } = {},
  ): Promise<(number | Failed)[]> {
    const { isolationLevel = 0, send = this.#transport.send } = options
    const checked = <Part extends Coded & { offset: number }>(part: Part) =>
      part.errorCode === 0 && part.offset < 0 && timestamp < 0
        ? { ...part, errorCode: kafkaErrors.OFFSET_NOT_AVAILABLE }
        : part
    const parts = await this.askLeaders(partitions, {
      ...options,
      action: 'look up the offsets of',
      fieldsOf: ({ epoch = -1 }) => ({ currentLeaderEpoch: epoch, timestamp }),
      async send(leader, topics) {
        const body = { replicaId: -1, isolationLevel, topics, timeoutMs: listOffsetsMsMax }
        const response = await send(leader, apis.listOffsets, body)
        return { topics: response.topics.map(topic => ({ ...topic, partitions: topic.partitions.map(checked) })) }
      },
    })
    return parts.map(part => ('error' in part ? part : part.offset))
  }

  async #withNewLeaders<Asked extends LedPartition>(partitions: readonly Asked[]): Promise<Asked[]> {
    const partOf = indexOf(await this.metadata([...new Set(partitions.map(({ topic }) => topic))]))
    return partitions.map(one => {
      const { leaderId: leader = -1, leaderEpoch } = partOf(one.topic, one.partition) ?? {}
      return leader < 0 ? one : { ...one, leader, ...(one.epoch !== undefined && { epoch: leaderEpoch }) }
    })
  }

  /** In turn, ending with the current one. The seeds stay among them, because all brokers may be replaced. */
  #candidates(): Broker[] {
    const all = [...this.brokers.values(), ...this.seeds]
    const next = all.findIndex(({ key }) => key === this.current.key) + 1
    return [...all.slice(next), ...all.slice(0, next)]
  }
}

/** Tries the brokers in their order. If all fail, it throws what `failureOf` makes of their errors. */
export async function askAny<Address, Response>(
  brokers: readonly Address[],
  ask: (broker: Address, index: number) => Promise<Response>,
  failureOf: (errors: unknown[]) => unknown,
): Promise<Response> {
  const errors: unknown[] = []
  for (const [index, broker] of brokers.entries()) {
    try {
      return await ask(broker, index)
    } catch (error) {
      if (error instanceof InvariantViolation) throw error
      errors.push(error)
    }
  }
  throw failureOf(errors)
}

/** A broker may list the partitions of a response in any order, and a faulty one may leave some out. */
function indexOf<Part extends Indexed>({ topics }: { readonly topics: Topics<Part, string | null> }) {
  const parts = new Map(
    topics.flatMap(({ name, partitions }) => partitions.map(part => [`${name}/${part.partitionIndex}`, part])),
  )
  return (topic: string, partition: number) => parts.get(`${topic}/${partition}`)
}
