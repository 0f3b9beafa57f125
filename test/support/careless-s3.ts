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
  readonly #server: Server

  private constructor() {
    this.#server = createServer((request, response) => {
      this.#answer(request, response).catch(() => response.destroy())
    })
  }

  static async start(): Promise<CarelessS3> {
    const careless = new CarelessS3()
    await new Promise<void>(resolve => careless.#server.listen(0, '127.0.0.1', resolve))
    return careless
  }

  get storeUrl(): string {
    return `s3://tide/careless?endpoint=http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = Buffer.concat(await request.toArray())
    const url = new URL(request.url ?? '/', 'http://localhost')
    const key = decodeURIComponent(url.pathname.replace(/^\/tide\/?/, ''))
    if (this.isReadOnly && request.method !== 'GET') {
      response.writeHead(403).end('<Error><Code>AccessDenied</Code></Error>')
    } else if (request.method === 'POST') {
      for (const [, one = ''] of body.toString().matchAll(/<Key>([^<]*)<\/Key>/g)) this.objects.delete(one)
      response.end('<DeleteResult></DeleteResult>')
    } else if (request.method === 'PUT') {
      const isTaken = request.headers['if-none-match'] === '*' && this.objects.has(key)
      // Others who ask meanwhile are told the same.
      await sleep(5)
      if (!isTaken) this.objects.set(key, body)
      response.writeHead(isTaken ? 412 : 200).end()
    } else if (key === '') response.end(this.#list(url.searchParams))
    else this.#get(key, request.headers.range, response)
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
    if (from >= object.length) response.writeHead(416).end()
    else
      response
        .writeHead(206, { 'content-range': `bytes ${from}-${to - 1}/${object.length}` })
        .end(object.subarray(from, to))
  }

  #list(asked: URLSearchParams): string {
    const [prefix, after] = [asked.get('prefix') ?? '', asked.get('start-after') ?? '']
    const keys = [...this.objects.keys()].filter(key => key.startsWith(prefix) && key > after).sort()
    const contents = keys.slice(0, listedMax).map(key => {
      const size = this.objects.get(key)?.length
      return `<Contents><Key>${key}</Key><LastModified>${new Date().toISOString()}</LastModified><Size>${size}</Size></Contents>`
    })
    return `<ListBucketResult><IsTruncated>${keys.length > listedMax}</IsTruncated>${contents.join('')}</ListBucketResult>`
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections()
    await new Promise(resolve => this.#server.close(resolve))
  }
}
