/**
 * A small server on loopback that speaks S3 and is careless: it looks at no signature and no checksum, and who asks for "only if new" may
 * overwrite all the same. For what a store without such promises does; a sound one is `s3-server.ts`.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

const listedMax = 1000

export class CarelessS3 implements AsyncDisposable {
  readonly objects = new Map<string, Buffer>()
  /** As for keys that may list and get only. */
  isReadOnly = false
  /** Every page with keys comes after this many truncated pages without any. */
  emptyPages = 0
  /** How a DeleteObjects request ends: `denied per key` is HTTP 200 with an error for each key, as Amazon responds. */
  deletes: 'work' | 'denied per key' | 'denied' | 'ignored' = 'work'
  /** Some servers without versioning send a version ID all the same. */
  sendsVersionIds = false
  /** Of several puts of a new object only one succeeds. */
  isAtomic = false
  /** As a server from before conditional writes, or one that says so. */
  conditions: 'heeded' | 'ignored' | 'not implemented' = 'heeded'
  /** Refuses any write to a key, also a delete or one that would fail, within so long after the one before. */
  keyPauseMs = 0
  nowMs = () => performance.now()
  /** As Google documents its XML API: a condition of its own, no mix of its headers with Amazon's, and one delete at a time. */
  isGoogle = false
  refusesChecksums = false
  /** The error code with which every put is refused, with status 400. */
  putError: string | null = null
  /** The status of a response to a range request. rclone sends 200. */
  rangeStatus = 206
  sendsContentRange = true
  /** Whether a request for the end of an empty object gets an empty range instead of 416, as from MinIO. */
  sendsEmptyRanges = false
  /** After a 412 the connection ends without notice, just as the next request arrives. The value is the `Server` header. */
  hangsUpAs: string | null = null
  /** Orders the keys of a list. It gets them in the order in which they were put. */
  order = (keys: string[]) => keys.sort()
  /** The request is read, and gets no response. With `done` it takes effect. */
  loses: (request: IncomingMessage, key: string) => 'done' | 'undone' | null = () => null
  readonly #writtenMs = new Map<string, number>()
  readonly #refusedSockets = new WeakSet<object>()
  readonly #server: Server
  #silence: Promise<void> | null = null

  private constructor() {
    this.#server = createServer((request, response) => {
      this.#answer(request, response).catch(() => response.destroy())
    })
  }

  static async start(habits: Partial<CarelessS3> = {}): Promise<CarelessS3> {
    const careless = new CarelessS3()
    Object.assign(careless, habits)
    await new Promise<void>(resolve => careless.#server.listen(0, '127.0.0.1', resolve))
    return careless
  }

  get storeUrl(): string {
    return `s3://tide/careless?endpoint=http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** Requests wait until the result is called. */
  fallSilent(): () => void {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#silence = promise
    return resolve
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = Buffer.concat(await request.toArray())
    await this.#silence
    if (this.hangsUpAs !== null) {
      if (this.#refusedSockets.has(request.socket)) return void request.socket.destroy()
      response.setHeader('server', this.hangsUpAs)
    }
    const url = new URL(request.url ?? '/', 'http://localhost')
    const key = decodeURIComponent(url.pathname.replace(/^\/tide\/?/, ''))
    const lost = this.loses(request, key)
    if (lost === 'undone') return
    if (lost === 'done') response.end = () => response
    const [status, code, message = ''] = this.#refusal(request, key) ?? []
    if (status !== undefined) {
      response.writeHead(status).end(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`)
    } else if (request.method === 'DELETE') {
      if (this.objects.delete(key)) response.writeHead(204).end()
      else this.#get(key, undefined, response)
    } else if (request.method === 'POST') {
      this.#delete(body.toString(), response)
    } else if (request.method === 'PUT') {
      const { 'if-none-match': amazons, 'x-goog-if-generation-match': googles } = request.headers
      const isOnlyNew = this.conditions === 'heeded' && (this.isGoogle ? googles === '0' : amazons === '*')
      const isTaken = isOnlyNew && this.objects.has(key)
      // Others who ask meanwhile are told the same.
      if (!this.isAtomic) await sleep(5)
      if (isTaken) this.#refusedSockets.add(request.socket)
      else this.objects.set(key, body)
      response.writeHead(isTaken ? 412 : 200, this.sendsVersionIds ? { 'x-amz-version-id': '7e5f' } : {}).end()
    } else if (key === '') response.end(this.#list(url.searchParams))
    else this.#get(key, request.headers.range, response)
  }

  #refusal({ method, headers }: IncomingMessage, key: string): [status: number, code: string, message?: string] | null {
    if (method === 'GET') return null
    if (this.isReadOnly) return [403, 'AccessDenied']
    if (method === 'PUT' && this.putError !== null) return [400, this.putError]
    if (this.conditions === 'not implemented' && 'if-none-match' in headers) return [501, 'NotImplemented']
    if (this.refusesChecksums && 'x-amz-checksum-crc32c' in headers)
      return [501, 'NotImplemented', 'x-amz-checksum-crc32c is not implemented']
    const has = (prefix: string) => Object.keys(headers).some(name => name.startsWith(prefix))
    if (this.isGoogle && has('x-goog-') && has('x-amz-')) return [400, 'ExcessHeaderValues']
    if (method === 'POST') return this.isGoogle ? [400, 'NotImplemented'] : null
    if (this.nowMs() < (this.#writtenMs.get(key) ?? Number.NEGATIVE_INFINITY) + this.keyPauseMs)
      return [429, 'SlowDown']
    this.#writtenMs.set(key, this.nowMs())
    return null
  }

  #delete(request: string, response: ServerResponse): void {
    const denial = '<Code>AccessDenied</Code><Message>Access Denied</Message>'
    if (this.deletes === 'denied') {
      response.writeHead(403).end(`<Error>${denial}</Error>`)
      return
    }
    const results = [...request.matchAll(/<Key>([^<]*)<\/Key>/g)].map(([element, key = '']) => {
      if (this.deletes === 'denied per key') return `<Error>${element}${denial}</Error>`
      if (this.deletes === 'work') this.objects.delete(key)
      return request.includes('<Quiet>true') ? '' : `<Deleted>${element}</Deleted>`
    })
    response.end(`<DeleteResult>${results.join('')}</DeleteResult>`)
  }

  #get(key: string, range: string | undefined, response: ServerResponse): void {
    const object = this.objects.get(key)
    if (object === undefined) {
      response.writeHead(404).end('<Error><Code>NoSuchKey</Code><Message>There is no such key.</Message></Error>')
      return
    }
    const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/.exec(range ?? '') ?? []
    const from = first === '' ? Math.max(0, object.length - Number(last)) : Number(first)
    const to = first === '' ? object.length : Math.min(object.length, Number(last) + 1)
    const headers = this.sendsContentRange ? { 'content-range': `bytes ${from}-${to - 1}/${object.length}` } : {}
    if (from >= object.length && !(this.sendsEmptyRanges && first === '')) response.writeHead(416).end()
    else response.writeHead(this.rangeStatus, headers).end(object.subarray(from, to))
  }

  #list(asked: URLSearchParams): string {
    const prefix = asked.get('prefix') ?? ''
    // The token has characters that need encoding in a query.
    const [, skipped = 0, after = asked.get('start-after') ?? ''] = asked.get('continuation-token')?.split('+ &') ?? []
    const keys = this.order([...this.objects.keys()].filter(key => key.startsWith(prefix) && key > after))
    const isEmpty = Number(skipped) < this.emptyPages
    const page = isEmpty ? [] : keys.slice(0, listedMax)
    const isTruncated = isEmpty || keys.length > listedMax
    const token = `+ &amp;${isEmpty ? Number(skipped) + 1 : 0}+ &amp;${page.at(-1) ?? after}`
    const contents = page.map(key => {
      const size = this.objects.get(key)?.length
      return `<Contents><Key>${key}</Key><LastModified>${new Date().toISOString()}</LastModified><Size>${size}</Size></Contents>`
    })
    const next = isTruncated ? `<NextContinuationToken>${token}</NextContinuationToken>` : ''
    return `<ListBucketResult>${next}<IsTruncated>${isTruncated}</IsTruncated>${contents.join('')}</ListBucketResult>`
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections()
    await new Promise(resolve => this.#server.close(resolve))
  }
}
