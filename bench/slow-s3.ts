/** A proxy on loopback that gives a local S3 server the latencies of Amazon S3, and counts requests. */
import { once } from 'node:events'
import { Agent, createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream'
import { Prng } from '../src/base/prng.ts'

/** Log-normal: the 99th percentile is four times the median. */
const medianMs = { write: 100, read: 40 }
const sigma = Math.log(4) / 2.326

export interface Traffic {
  readonly requests: Record<'put' | 'get' | 'list' | 'delete', number>
  putBytes: number
  getBytes: number
  getsInFlightMax: number
  /** With the time that the server itself took. */
  readonly putMs: number[]
}

const noTraffic = (): Traffic => ({
  requests: { put: 0, get: 0, list: 0, delete: 0 },
  putBytes: 0,
  getBytes: 0,
  getsInFlightMax: 0,
  putMs: [],
})

export class SlowS3 implements AsyncDisposable {
  traffic = noTraffic()
  #getsInFlight = 0
  readonly #target: URL
  readonly #prng = new Prng(1)
  readonly #agent = new Agent({ keepAlive: true })
  readonly #server = createServer({ keepAliveTimeout: 60_000 }, (from, to) => this.#pass(from, to))

  private constructor(endpoint: string) {
    this.#target = new URL(endpoint)
  }

  static async before(endpoint: string): Promise<SlowS3> {
    const proxy = new SlowS3(endpoint)
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening')
    return proxy
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  reset(): void {
    this.traffic = noTraffic()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections()
    this.#agent.destroy()
    await once(this.#server.close(), 'close')
  }

  /** The response leaves at the drawn time, or when the server has it, whichever is later. */
  #pass(from: IncomingMessage, to: ServerResponse): void {
    const { method, url: path = '/', headers } = from
    const { traffic } = this
    const kind = kindOf(method, path)
    const startMs = performance.now()
    const dueMs = startMs + this.#draw(medianMs[kind === 'put' || kind === 'delete' ? 'write' : 'read'])
    traffic.requests[kind]++
    if (kind === 'put') traffic.putBytes += Number(headers['content-length'] ?? 0)
    if (kind === 'get') {
      traffic.getsInFlightMax = Math.max(traffic.getsInFlightMax, ++this.#getsInFlight)
      to.once('close', () => this.#getsInFlight--)
    }
    const { hostname, port } = this.#target
    const onward = request({ hostname, port, method, path, headers, agent: this.#agent }, response => {
      if (kind === 'get' && method === 'GET') traffic.getBytes += Number(response.headers['content-length'] ?? 0)
      const respond = () => {
        // Its node was killed meanwhile.
        if (to.destroyed) return void response.destroy()
        if (kind === 'put') traffic.putMs.push(performance.now() - startMs)
        to.writeHead(response.statusCode ?? 502, response.headers)
        pipeline(response, to, () => undefined)
      }
      response.on('error', () => to.destroy())
      setTimeout(respond, Math.max(dueMs - performance.now(), 0))
    })
    onward.on('error', () => to.destroy())
    from.on('error', () => onward.destroy())
    from.pipe(onward)
  }

  #draw(median: number): number {
    const uniform = () => 1 - this.#prng.float()
    return median * Math.exp(sigma * Math.sqrt(-2 * Math.log(uniform())) * Math.cos(2 * Math.PI * uniform()))
  }
}

function kindOf(method: string | undefined, path: string): keyof Traffic['requests'] {
  if (method === 'PUT') return 'put'
  if (method === 'POST' || method === 'DELETE') return 'delete'
  return path.includes('list-type=') ? 'list' : 'get'
}
