/** The JSON body of a request. Its bytes count against the request memory budget from their arrival until `release`. */
import { isUtf8 } from 'node:buffer'
import type { IncomingMessage } from 'node:http'
import { bodyBytesMax } from '../../../wire/json-bytes.ts'
import type { BudgetMember, RequestBudget } from '../../net/request-budget.ts'
import { HttpProblem } from '../problem.ts'
import { bodyTooLarge } from '../write-guard.ts'

/** Limits the number of JSON values, because a body of empty objects takes twenty times its size once parsed. */
const valuesMax = 200_000

export class RequestBody implements BudgetMember {
  readonly #request: IncomingMessage
  readonly #budget: RequestBudget
  #chunks: Buffer[] = []
  #bytes = 0
  #isReading = false

  constructor(request: IncomingMessage, budget: RequestBudget) {
    this.#request = request
    this.#budget = budget
  }

  get bytes(): number {
    return this.#bytes
  }

  get isFrameArriving(): boolean {
    return this.#isReading && this.#bytes > 0
  }

  onRoom(): boolean {
    if (this.#isReading) this.#request.resume()
    return this.#isReading
  }

  onOverdraftExpired(): void {
    if (this.#isReading) this.#request.socket.destroy()
  }

  /** Reads the whole body. Resolves to false if the client disconnects first. */
  read(): Promise<boolean> {
    const request = this.#request
    if (request.destroyed) return Promise.resolve(false)
    this.#isReading = true
    return new Promise((resolve, reject) => {
      const end = (isWhole: boolean) => {
        this.#isReading = false
        resolve(isWhole)
      }
      request.on('data', (chunk: Buffer) => {
        if (!this.#isReading) return
        this.#chunks.push(chunk)
        this.#bytes += chunk.length
        this.#budget.charge(chunk.length)
        if (this.#bytes > bodyBytesMax) {
          this.#isReading = false
          reject(new HttpProblem(bodyTooLarge.code, bodyTooLarge.message, bodyTooLarge.hint))
        } else if (!this.#budget.admits(this)) request.pause()
      })
      request.on('end', () => end(true))
      request.on('close', () => end(false))
      if (!this.#budget.admits(this)) request.pause()
    })
  }

  parse(): unknown {
    const bytes = this.#chunks.length === 1 ? (this.#chunks[0] as Buffer) : Buffer.concat(this.#chunks)
    this.#chunks = []
    return parseBody(bytes)
  }

  release(): void {
    this.#isReading = false
    this.#budget.forget(this)
    this.#budget.release(this.#bytes)
    this.#bytes = 0
  }
}

/** An empty body counts as an empty object. */
export function parseBody(bytes: Buffer): unknown {
  if (bytes.length === 0) return {}
  if (bytes[0] === 0 || bytes[1] === 0 || bytes[0] === 0xff || bytes[0] === 0xfe) throw notJson('it is UTF-16')
  if (!isUtf8(bytes)) throw notJson('it is not UTF-8')
  if (bytes.length > valuesMax && countValues(bytes) > valuesMax) {
    throw new HttpProblem('BODY_TOO_LARGE', `the body has more than ${valuesMax} values`, bodyTooLarge.hint)
  }
  const hasMark = bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf
  try {
    return JSON.parse(bytes.toString('utf8', hasMark ? 3 : 0))
  } catch (error) {
    throw notJson((error as Error).message.slice(0, 200))
  }
}

const quote = 0x22
const backslash = 0x5c
const comma = 0x2c
const bracket = 0x5b
const brace = 0x7b

/** Estimates the number of JSON values by counting commas and opening brackets outside strings. */
function countValues(bytes: Buffer): number {
  let count = 0
  let isInString = false
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at]
    if (byte === quote) isInString = !isInString
    else if (isInString) at += byte === backslash ? 1 : 0
    else if (byte === comma || byte === bracket || byte === brace) count++
  }
  return count
}

const notJson = (why: string) => new HttpProblem('BAD_REQUEST', `the body is not JSON: ${why}`, 'send JSON in UTF-8')
