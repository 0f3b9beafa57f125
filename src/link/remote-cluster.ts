/**
 * The source or the target of a link, as a Kafka client sees it: brokers, connections and API versions. Every new
 * connection proves that it leads to the same cluster as the first, because an address may pass to another cluster.
 */
import { InvariantViolation } from '../base/invariant.ts'
import { type Clock, sleep } from '../io/clock.ts'
import { type Api, apis } from '../wire/api-keys.ts'
import { kafkaErrorName } from '../wire/kafka-errors.ts'
import type { Body, Draft } from '../wire/messages/schema.ts'
import { type ClusterMetadata, Router } from '../wire/routing.ts'

export interface BrokerAddress {
  readonly host: string
  readonly port: number
}

/** Has one request in flight at most. A request rejects if the broker stays silent for too long. */
export interface Connection {
  ask<A extends Api>(api: A, version: number, body: Draft<A['request']>): Promise<Body<A['response']>>
  close(): void
}

export interface RemoteClusterOptions {
  /** For messages: `the source` or `the target`. */
  readonly name: string
  readonly bootstrap: readonly BrokerAddress[]
  readonly connect: (address: BrokerAddress) => Promise<Connection>
  readonly clock: Clock
}

/** A request failed, and may succeed later. */
export class LinkError extends Error {}
export class OtherClusterError extends LinkError {}

/** Returns the message of a `LinkError`, and throws any other error on. */
export function messageOf(error: unknown): string {
  if (error instanceof LinkError) return error.message
  throw error
}

export function errorText({ errorCode, errorMessage }: { errorCode: number; errorMessage?: string | null }): string {
  return errorMessage ? `${errorMessage} (${kafkaErrorName(errorCode)})` : kafkaErrorName(errorCode)
}

type Request<A extends Api> = Draft<A['request']> | ((version: number) => Draft<A['request']>)

export type { ClusterMetadata }

interface Session {
  readonly connection: Connection
  readonly versions: ReadonlyMap<number, readonly [min: number, max: number]>
}

const firstOwnApiKey = 20_000
const routedVersionsMax = new Map<Api, number>([
  [apis.metadata, 12],
  [apis.listOffsets, 7],
])
const idleMax = 8
const throttleMsMax = 30_000

export class RemoteCluster {
  readonly name: string
  /** Null until the first connection. */
  clusterId: string | null = null
  /** Whether a partition of the offsets topic had no leader when all topics were last described. */
  lacksCoordinator = false
  readonly router: Router
  readonly #options: RemoteClusterOptions
  readonly #idle = new Map<string, Session[]>()
  #isClosed = false

  constructor(options: RemoteClusterOptions) {
    this.#options = options
    this.name = options.name
    this.router = new Router(options.bootstrap, {
      name: options.name,
      clock: options.clock,
      send: (broker, api, body) => this.#askAt(broker, api, body, routedVersionsMax.get(api) ?? api.versions[1]),
      refusal: (_, part) => new LinkError(part === undefined ? 'it is missing in the response' : errorText(part)),
      noRoute: fact => new LinkError(fact),
      allFailed: errors => errors.find(error => error instanceof OtherClusterError) ?? errors[0],
    })
  }

  /** The brokers of the latest `metadata`. */
  get nodeIds(): readonly number[] {
    return [...this.router.brokers.keys()]
  }

  /** Describes the named topics, or all. */
  async metadata(names: readonly string[] | null): Promise<ClusterMetadata> {
    const metadata = await this.router.metadata(names)
    const offsets = metadata.topics.find(({ name }) => name === '__consumer_offsets')?.partitions ?? []
    if (names === null) this.lacksCoordinator = offsets.some(({ leaderId }) => !this.router.brokers.has(leaderId))
    return metadata
  }

  /** Prefers another broker from now on, because this one may be cut off from its cluster. */
  rotate(): void {
    this.router.moveOn()
  }

  /** Sends a request to a broker, or to the first that responds if `nodeId` is null. Rejects with a `LinkError`. */
  ask<A extends Api>(
    nodeId: number | null,
    api: A,
    request: Request<A>,
    versionMax = api.versions[1],
  ): Promise<Body<A['response']>> {
    return this.router.ask(nodeId ?? 'any', broker => this.#askAt(broker, api, request, versionMax))
  }

  close(): void {
    this.#isClosed = true
    for (const key of this.#idle.keys()) this.#closeIdle(key)
  }

  async #askAt<A extends Api>(
    address: BrokerAddress,
    api: A,
    request: Request<A>,
    versionMax: number,
  ): Promise<Body<A['response']>> {
    const key = keyOf(address)
    let session = this.#idle.get(key)?.pop()
    const isReused = session !== undefined
    try {
      if (this.#isClosed) throw new LinkError('the command is stopping')
      session ??= await this.#open(address)
      const version = this.#versionOf(session, api, versionMax)
      const body =
        typeof request === 'function' ? (request as (version: number) => Draft<A['request']>)(version) : request
      const response = await session.connection.ask(api, version, body)
      const { throttleTimeMs = 0 } = response as { throttleTimeMs?: number }
      if (throttleTimeMs > 0) await sleep(this.#options.clock, Math.min(throttleTimeMs, throttleMsMax))
      const idle = this.#idle.get(key) ?? []
      if (this.#isClosed || idle.length >= idleMax) session.connection.close()
      else this.#idle.set(key, [...idle, session])
      return response
    } catch (error) {
      session?.connection.close()
      this.#closeIdle(key)
      if (error instanceof LinkError || error instanceof InvariantViolation) throw error
      // A broker closes idle connections. A fetch is not repeated here, because the log may have changed meanwhile.
      if (isReused && api.key !== apis.fetch.key) return this.#askAt(address, api, request, versionMax)
      const hint =
        session !== undefined && api.key >= firstOwnApiKey ? '; it has stopped, or does not support links' : ''
      const why = `${api.name} at ${key} of ${this.name} failed: ${(error as Error).message}${hint}`
      throw new LinkError(why, { cause: error })
    }
  }

  async #open(address: BrokerAddress): Promise<Session> {
    const connection = await this.#options.connect(address)
    try {
      const { apiKeys } = await connection.ask(apis.apiVersions, 0, {})
      const versions = new Map(apiKeys.map(one => [one.apiKey, [one.minVersion, one.maxVersion] as const]))
      const session = { connection, versions }
      const version = this.#versionOf(session, apis.metadata, 12)
      const found = (await connection.ask(apis.metadata, version, { topics: [] })).clusterId ?? ''
      this.clusterId ??= found
      if (found === this.clusterId) return session
      const where = `${this.name} at ${keyOf(address)}`
      throw new OtherClusterError(`${where} is now cluster ${found}, and was cluster ${this.clusterId}`)
    } catch (error) {
      connection.close()
      throw error
    }
  }

  #versionOf({ versions }: Session, api: Api, versionMax: number): number {
    // tidelog does not advertise its own APIs.
    const [min, max] = api.key >= firstOwnApiKey ? api.versions : (versions.get(api.key) ?? [0, -1])
    const version = Math.min(max, versionMax)
    if (version >= Math.max(min, api.versions[0])) return version
    throw new LinkError(`${this.name} has no version of ${api.name} that this command supports`)
  }

  #closeIdle(key: string): void {
    for (const { connection } of this.#idle.get(key) ?? []) connection.close()
    this.#idle.delete(key)
  }
}

const keyOf = ({ host, port }: BrokerAddress) => `${host}:${port}`
