/**
 * The routes behind health: a fastify app without a socket of its own. It is built when somebody first asks for one of its
 * paths, because loading fastify takes longer than the rest of a start.
 */

import type { IncomingMessage, ServerResponse } from 'node:http'
import { type FastifyReply, type FastifyRequest, fastify } from 'fastify'
import { withinBudget } from '../../base/memory-budget.ts'
import { type AccessRule, clusterResource, type OpenRule } from '../../broker/access/api-permissions.ts'
import { sleep } from '../../io/clock.ts'
import { withRealTicks } from '../../platform/real-time.ts'
import type { Caller } from '../auth/caller.ts'
import type { Waits } from '../net/waits.ts'
import { headersOf, isFromConsole } from './answer.ts'
import { apiRoutes, type Route, routeRules } from './api.ts'
import type { Callers } from './callers.ts'
import { packed, takesGzip } from './gzip.ts'
import { MetricsPage } from './metrics-page.ts'
import type { Pace } from './pace.ts'
import { HttpProblem, type Problem, problem, problemStatus } from './problem.ts'
import { type ReadCall, type ReadRoutes, Streamed } from './read-route.ts'
import { Streams } from './streams.ts'
import { type Subject, seenBy } from './subject.ts'
import type { Permissions } from './write-guard.ts'

export type App = (request: IncomingMessage, response: ServerResponse, permissions: () => Permissions) => void

export interface AppOptions {
  readonly subject: Subject
  /** Besides those of `api.ts`. */
  readonly reads: ReadRoutes
  /** Stopped when the node stops. */
  readonly waits: Waits
  readonly callers: Callers
  /** Charged for long answers. */
  readonly pace: Pace
  /** Told of what a route threw that is no answer. */
  readonly onFault: (error: unknown, path: string) => void
}

const quotaWaitMsMax = 5_000
const pathBytesMax = 16 * 1024
/** An answer counts for one more request with each so many bytes: that is about what it takes to make them, or only to send. */
const madeBytes = 64 * 1024
const sentBytes = 4 * 1024 * 1024
/** Of answers that their clients have not taken yet, all together. */
const unsentBytesMax = 64 << 20

export function buildApp(options: AppOptions): Promise<App> {
  return withRealTicks(() => startFastify(options))
}

async function startFastify({ subject, reads, waits, callers, pace, onFault }: AppOptions): Promise<App> {
  const onError = (error: unknown, request: FastifyRequest, reply: FastifyReply) => {
    const answer = problemOf(error)
    if (answer.code === 'FAILED') onFault(error, pathOf(request.url))
    return refuse(reply, answer)
  }
  const app = fastify({
    logger: false,
    // There are no plugins to wait for, and its timer could be a test's fake.
    pluginTimeout: 0,
    exposeHeadRoutes: true,
    routerOptions: { maxParamLength: pathBytesMax },
    frameworkErrors: onError,
  })
  const unsent = new UnsentAnswers()
  app.addHook('onSend', async (request, reply, given) => {
    reply.headers({ 'cache-control': 'no-store', 'x-content-type-options': 'nosniff', vary: 'accept-encoding' })
    const payload = await packedFor(request, reply, given)
    if (payload === null) return given
    pace.charge(costOf(given))
    if (!unsent.take(payload.length, reply.raw)) {
      reply.code(problemStatus[busy.code]).removeHeader('content-encoding').type(jsonType)
      return `${JSON.stringify(busy)}\n`
    }
    return payload
  })
  app.setNotFoundHandler((request, reply) =>
    refuse(reply, problem('UNKNOWN_PATH', `there is nothing at ${pathOf(request.url)}`, 'see docs/http.md')),
  )
  app.setErrorHandler(onError)
  const streams = new Streams()
  const permissions = new WeakMap<IncomingMessage, () => Permissions>()
  for (const [path, { rule, showsRecords, isPublic, run }] of Object.entries({ ...basicRoutes, ...reads })) {
    app.get(path, async ({ raw, params, query }, reply) => {
      const permissionsOf = permissions.get(raw) as () => Permissions
      const refusal = showsRecords ? permissionsOf().records : null
      if (refusal !== null) return refuse(reply, refusal)
      const caller = await (isPublic ? callers.identify(raw) : callers.of(raw))
      refuseStrangers(subject, caller, isFromConsole(raw) ? 'this' : path, rule)
      const seen = seenBy(subject, caller)
      const wait = new RequestWait(waits, raw)
      try {
        const client = () => ({ ...permissionsOf(), caller, methods: callers.methodsFor(caller) })
        const call = { params, query, signal: () => wait.signal, client } as ReadCall
        if (isPublic) return await run(seen, call)
        const result = await withinQuota(subject, caller, () => run(seen, call))
        // It may have waited for its quota, for its turn or for other nodes.
        callers.confirm(caller)
        if (!(result instanceof Streamed)) return result
        streams.requireRoom()
        reply.hijack()
        const beforeChunk = async () => {
          await seen.gateway().quiet(['request_percentage', 'consumer_byte_rate'])
          callers.confirm(caller)
        }
        return await streams.send(raw, reply.raw, result, { signal: wait.signal, beforeChunk }).catch(error => {
          if (!(error instanceof HttpProblem)) onFault(error, path)
        })
      } finally {
        wait.end()
      }
    })
  }
  app.get('/', async () => ({
    paths: ['/livez', '/readyz', '/readyz/replicas', '/metrics', ...Object.keys(apiRoutes)],
  }))
  const metrics = new MetricsPage(subject)
  app.get('/metrics', async ({ raw, headers }, reply) => {
    const caller = await callers.of(raw)
    refuseStrangers(subject, caller, '/metrics', routeRules['/metrics'])
    const form = takesGzip(headers['accept-encoding']) ? 'gzip' : 'text'
    const page = await withinQuota(subject, caller, () => metrics.as(form))
    reply.type(metrics.contentType)
    return (form === 'gzip' ? reply.header('content-encoding', 'gzip') : reply).send(page)
  })
  await app.ready()
  return (request, response, permissionsOf) => {
    permissions.set(request, permissionsOf)
    app.routing(request, response)
  }
}

const basicRoutes: ReadRoutes = Object.fromEntries(
  (Object.entries(apiRoutes) as [keyof typeof apiRoutes, Route][]).map(([path, run]) => [
    path,
    { rule: routeRules[path], run },
  ]),
)

/** The signal of one request. Most routes never ask for it. */
class RequestWait {
  readonly #waits: Waits
  readonly #request: IncomingMessage
  #wait: AbortController | null = null
  readonly #abort = () => this.#wait?.abort()

  constructor(waits: Waits, request: IncomingMessage) {
    this.#waits = waits
    this.#request = request
  }

  get signal(): AbortSignal {
    if (this.#wait === null) {
      this.#wait = this.#waits.begin()
      if (!this.#request.socket.writable) this.#abort()
      this.#request.socket.on('close', this.#abort)
    }
    return this.#wait.signal
  }

  /** Also ends what the route has left running. */
  end(): void {
    if (this.#wait === null) return
    this.#abort()
    this.#waits.end(this.#wait)
    this.#request.socket.off('close', this.#abort)
  }
}

function refuseStrangers(
  { broker }: Subject,
  { principal, alias, clientHost }: Caller,
  path: string,
  rule: AccessRule | OpenRule,
): void {
  if ('open' in rule || broker().door(principal, clientHost, alias).refusal(rule, clusterResource) === null) return
  throw new HttpProblem(
    'NOT_ALLOWED',
    `${principal} is not authorised for ${path}`,
    `it needs an ACL that allows ${rule.operation.toUpperCase()} on the cluster`,
  )
}

/** Who has used more of the event loop than his quota allows, here or by Kafka's protocol, is answered later; who would have to wait for long hears when to come again. */
async function withinQuota<T>(
  { broker, clock }: Subject,
  { principal, alias, clientHost }: Caller,
  work: () => T | Promise<T>,
): Promise<T> {
  const door = broker().door(principal, clientHost, alias)
  const owedMs = door.owedMs(['request_percentage'])
  if (owedMs > quotaWaitMsMax) {
    const hint = `try again in ${Math.ceil(owedMs / 1000)} seconds`
    throw new HttpProblem('TOO_MANY', `${principal} has exceeded a quota`, hint)
  }
  if (owedMs > 0) await sleep(clock, owedMs)
  return door.timed(work)
}

const busy = problem('BUSY', 'too many clients are not reading their responses', 'try again in a moment')

/** Metrics are made once for all who ask, and come as bytes. */
function costOf(given: unknown): number {
  return typeof given === 'string'
    ? Math.floor(given.length / madeBytes)
    : Math.floor((given as Buffer).length / sentBytes)
}

const jsonType = 'application/json; charset=utf-8'

/** What is shorter goes into a packet or two as it is. */
const packedBytesMin = 2_048

/** An answer as it goes out; null for none of bytes. Where it is text, it ends with a newline, for people at a terminal. */
async function packedFor(
  { headers }: FastifyRequest,
  reply: FastifyReply,
  given: unknown,
): Promise<string | Buffer | null> {
  if (typeof given !== 'string') return Buffer.isBuffer(given) ? given : null
  const text = given.endsWith('\n') ? given : `${given}\n`
  if (text.length < packedBytesMin || !takesGzip(headers['accept-encoding'])) return text
  reply.header('content-encoding', 'gzip').removeHeader('content-length')
  return await packed(text)
}

class UnsentAnswers {
  #bytes = 0

  /** Whether there is room for an answer, until it is sent or its client is gone. */
  take(bytes: number, response: ServerResponse): boolean {
    const { socket } = response.req
    if (this.#bytes + bytes > withinBudget('ceiling', unsentBytesMax)) return false
    if (socket.destroyed) return true
    this.#bytes += bytes
    const release = () => {
      response.off('close', release)
      socket.off('close', release)
      this.#bytes -= bytes
    }
    // Answers behind others of their connection are told nothing when it ends.
    response.on('close', release)
    socket.on('close', release)
    return true
  }
}

function refuse(reply: FastifyReply, answer: Problem): FastifyReply {
  return reply.headers(headersOf(answer, reply.request.raw)).code(problemStatus[answer.code]).send(answer)
}

function problemOf(error: unknown): Problem {
  if (error instanceof HttpProblem) return error.problem
  const status = (error as { statusCode?: unknown }).statusCode
  const isOfClient = typeof status === 'number' && status >= 400 && status < 500
  if (isOfClient) return problem('BAD_REQUEST', (error as Error).message, 'see docs/http.md')
  return problem('FAILED', 'the request failed on the broker', "see the broker's log")
}

/** As much of a path as is repeated to the client or in a log. */
function pathOf(url: string): string {
  return (url.split('?', 1)[0] ?? '').slice(0, 200)
}
