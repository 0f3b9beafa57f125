/**
 * The network between producers and brokers: a proxy for each broker. It records every produced batch with the broker's
 * response, and holds up chosen requests and responses. As in TCP, the rest of the connection waits behind them.
 */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { flattenRope, type Rope } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { decodeRequest, decodeResponse } from '../../src/wire/exchange.ts'
import { FrameReader, frameLengthBytes } from '../../src/wire/frame.ts'
import { peekRequest } from '../../src/wire/headers.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { parseBatches } from '../../test/support/stored-batches.ts'
import { type Attempt, batchOf } from './judge.ts'

export type Direction = 'request' | 'response'

/** Holds up one request or its response. */
export class Hold {
  readonly direction: Direction
  readonly matches: (key: string) => boolean
  #client: Socket | null = null
  readonly #released = Promise.withResolvers<void>()

  constructor(direction: Direction, matches: (key: string) => boolean) {
    this.direction = direction
    this.matches = matches
  }

  get hasBegun(): boolean {
    return this.#client !== null
  }

  begin(client: Socket): Promise<void> {
    this.#client = client
    return this.#released.promise
  }

  release(): void {
    this.#released.resolve()
  }

  /** Closes the client's side first, so that no further response reaches it. */
  cut(): void {
    this.#client?.destroy()
    this.release()
  }
}

export class Network implements AsyncDisposable {
  /** Each waits for the next request with a matching record. */
  readonly holds = new Set<Hold>()
  readonly #attempts: Attempt[] = []
  readonly #servers: Server[] = []
  readonly #sockets = new Set<Socket>()

  /** Returns the port that a broker must advertise. The broker's own port is known only after its start. */
  async addProxy(brokerPort: () => number | undefined): Promise<number> {
    const server = createServer({ noDelay: true }, client => {
      const port = brokerPort()
      if (port === undefined) client.destroy()
      else this.#serve(client, connect({ host: '127.0.0.1', port, noDelay: true }))
    })
    this.#servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return (server.address() as AddressInfo).port
  }

  /** Returns a copy of the matching attempts, which later responses do not change. */
  attempts(matches: (key: string) => boolean): Attempt[] {
    return this.#attempts.filter(({ keys }) => keys.some(matches)).map(attempt => ({ ...attempt }))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    for (const server of this.#servers) await server[Symbol.asyncDispose]()
  }

  #serve(client: Socket, broker: Socket): void {
    const onResponse = new Map<number, (frame: Rope) => Promise<void> | undefined>()
    this.#pass(client, broker, request => {
      const { apiKey, apiVersion, correlationId } = peekRequest(request)
      if (apiKey !== apis.produce.key) return undefined
      const attempts = attemptsOf(request, apiVersion)
      this.#attempts.push(...attempts.values())
      const keys = [...attempts.values()].flatMap(attempt => attempt.keys)
      const holds = [...this.holds].filter(hold => keys.some(hold.matches))
      for (const hold of holds) this.holds.delete(hold)
      const wait = async (direction: Direction) => {
        await Promise.all(holds.filter(hold => hold.direction === direction).map(hold => hold.begin(client)))
      }
      onResponse.set(correlationId, response => {
        onResponse.delete(correlationId)
        noteResponse(attempts, response, apiVersion)
        return wait('response')
      })
      return wait('request')
    })
    this.#pass(broker, client, response => onResponse.get(flattenRope(response).readInt32BE(0))?.(response))
  }

  /** Passes frames on in order, each once the promise of `inspect` has resolved. */
  #pass(from: Socket, to: Socket, inspect: (frame: Rope) => Promise<void> | undefined): void {
    const frames = new FrameReader({ bytesMin: 4, bytesMax: 0x7fff_ffff })
    let passed: Promise<unknown> = Promise.resolve()
    this.#sockets.add(from)
    from.on('error', () => undefined)
    from.on('data', (chunk: Buffer) => {
      frames.push(chunk)
      for (let frame = frames.next(); frame !== null; frame = frames.next()) {
        const bytes = Buffer.concat([Buffer.alloc(frameLengthBytes), ...frame.chunks])
        bytes.writeInt32BE(frame.length)
        passed = Promise.all([passed, inspect(frame)]).then(() => to.write(bytes))
      }
    })
    from.on('close', () => {
      this.#sockets.delete(from)
      void passed.then(() => to.end())
    })
  }
}

const placeOf = (topic: { name: string; topicId: string }, index: number) => `${topic.name} ${topic.topicId} ${index}`

function attemptsOf(request: Rope, version: number): Map<string, Attempt> {
  const attempts = new Map<string, Attempt>()
  for (const topic of decodeRequest(apis.produce, version, request).body.topicData) {
    for (const { index, records } of topic.partitionData) {
      for (const batch of parseBatches(Buffer.concat(records?.chunks ?? [])))
        attempts.set(placeOf(topic, index), { ...batchOf(batch), sentAtMs: performance.now(), response: null })
    }
  }
  return attempts
}

function noteResponse(attempts: ReadonlyMap<string, Attempt>, response: Rope, version: number): void {
  for (const topic of decodeResponse(apis.produce, version, response).body.responses) {
    for (const { index, errorCode, baseOffset } of topic.partitionResponses) {
      const error = kafkaErrorName(errorCode)
      attempts.get(placeOf(topic, index))!.response = { error, offset: baseOffset, atMs: performance.now() }
    }
  }
}
