/** The types that define an HTTP route. `routes/all.ts` has the table of all routes. */
import type { IncomingHttpHeaders } from 'node:http'
import type { Schema } from '../../base/json-schema.ts'
import type { AccessRule, OpenRule } from '../../broker/access/api-permissions.ts'
import type { Gateway, SharedQuota } from '../../services/gateway/gateway.ts'
import type { ConsoleSessions } from '../../services/sessions/console-sessions.ts'
import type { HttpAuthenticator, HttpCaller } from './authenticator.ts'
import type { Query } from './paging.ts'
import type { CallerView } from './subject.ts'
import type { Permissions } from './write-guard.ts'

/** HTTP routes, keyed by method and path, as in `GET /api/v1/topics/:name`. */
export type Routes = {
  readonly [key: `GET ${string}`]: Operation & (ReadRoute | FixedRoute | HealthCheck)
  readonly [key: `${'POST' | 'PUT' | 'PATCH' | 'DELETE'} ${string}`]: Operation & WriteRoute
}

/** Defines a GET route, and makes the compiler check the result of `run` against the schema in `response`. */
export const read = <T>(route: Operation<T> & ReadRoute<NoInfer<T>>): Operation & ReadRoute => route

/** What the OpenAPI file says about a route. */
export interface Operation<T = unknown> {
  /** The OpenAPI operation id, which generated clients use as a method name, as in `listTopics`. */
  readonly id: string
  readonly summary: string
  /** The ACLs that the operation needs, and anything else that the schemas do not express. */
  readonly description?: string
  /** Query parameters. Each is optional unless `requiredQuery` names it. */
  readonly query?: Readonly<Record<string, Schema>>
  readonly requiredQuery?: readonly string[]
  readonly body?: Schema
  /** The HTTP status of a successful response. Defaults to 200. */
  readonly status?: number
  /** The JSON schema of a successful response. */
  readonly response?: Schema<T>
  /**
   * Successful responses that are not a single JSON value, by media type. For `application/x-ndjson` the schema
   * describes one line.
   */
  readonly content?: Readonly<Record<string, Schema>>
  /** The JSON schemas of a failing health check, by HTTP status. */
  readonly otherResponses?: Readonly<Record<number, Schema>>
  /** Fields that an error response may have besides `code`, `message` and `hint`. */
  readonly refusalFields?: Readonly<Record<string, Schema>>
}

/** A route whose response is constant. The broker does not check the request's credentials. */
export interface FixedRoute {
  readonly rule: OpenRule
  readonly fixed: object
}

/** A health check route. `HttpServer` serves it without the router, so that it never waits for code to load. */
export interface HealthCheck {
  readonly isHealthCheck: true
}

/** A read-only route: a GET from an authenticated client, whose response is JSON or a stream. */
export interface ReadRoute<T = unknown> {
  /**
   * The permission that the client needs on the cluster. Routes for topics and groups need none, and check the ACLs of
   * each topic and group themselves.
   */
  readonly rule: AccessRule | OpenRule
  /** For a tenant's client, `run` checks the permission instead, and shows only what belongs to the tenant. */
  readonly servesTenants?: true
  /** The response contains record keys, values or headers. On a node without users, not every client may read those. */
  readonly showsRecords?: true
  /**
   * The route is also served to unauthenticated clients. For them, its `run` must not use the `seen` argument, which
   * exposes the node's data.
   */
  readonly isPublic?: true
  /** Resolves with the JSON body, or with a `StreamedResponse`. May throw `HttpProblem`. */
  run(seen: CallerView, call: ReadCall): Promise<T | StreamedResponse | EncodedResponse>
}

export interface ReadCall {
  /** The decoded path parameters, such as `:name`. */
  readonly params: PathParams
  readonly query: Query
  readonly headers: IncomingHttpHeaders
  /** Aborts when the client disconnects or the node stops. */
  readonly signal: () => AbortSignal
  readonly client: () => Client
  /** Returns the Prometheus metrics page, which all clients of this port share, or a tenant's part of it. */
  readonly metrics: () => Promise<EncodedResponse>
}

export interface Client extends Permissions {
  readonly caller: HttpCaller
  readonly tenant: string | null
  /** The authentication methods available to the client. */
  readonly methods: readonly ('password' | 'token' | 'sso')[]
  readonly beginAtProvider: HttpAuthenticator['beginAtProvider']
}

export type PathParams = { readonly name: string } & Readonly<Record<string, string | undefined>>

/**
 * A response that is sent while it is generated. The next chunk is requested once the client has read the previous one
 * and is within its quota.
 *
 * The status 200 is sent at the start, so a route should validate what it can before it returns this. If `chunks`
 * throws, the connection is closed, and the client sees that the response is incomplete. A connection that is idle for
 * 30 seconds is closed too.
 */
export class StreamedResponse {
  readonly contentType: string
  readonly chunks: AsyncIterable<string | Uint8Array>
  /** If set, the response is a download with this file name. */
  readonly fileName: string | null

  constructor(contentType: string, chunks: AsyncIterable<string | Uint8Array>, fileName: string | null = null) {
    this.contentType = contentType
    this.chunks = chunks
    this.fileName = fileName
  }
}

/** A response that is already encoded, so that many clients can share its bytes. */
export class EncodedResponse {
  readonly contentType: string
  readonly bytes: Buffer
  readonly isGzipped: boolean

  constructor(contentType: string, bytes: Buffer, isGzipped: boolean) {
    this.contentType = contentType
    this.bytes = bytes
    this.isGzipped = isGzipped
  }
}

/**
 * A route that changes something: a POST, PUT, PATCH or DELETE with a JSON body. The request has passed `HttpWriteGuard`
 * and is authenticated.
 */
export interface WriteRoute {
  /**
   * The action's name in the log, such as `delete topic`. Null for a route that is not logged: a preview, or routine
   * work on a queue.
   */
  readonly action: string | null
  /** Programs call this route constantly, so it is logged only for requests from web pages. */
  readonly isRoutine?: true
  /** Producers need this route, so a node whose console is read-only serves it to programs. */
  readonly isOfProducers?: true
  /** The route manages a session and changes nothing in the cluster, so a read-only node serves it too. */
  readonly isAboutSession?: true
  /** The quotas that the client waits for before the route runs. */
  readonly quotas: readonly SharedQuota[]
  /** May throw `HttpProblem`. */
  run(call: WriteCall): Promise<Reply>
}

export interface WriteCall {
  /** Access to the broker, with the client's ACLs enforced. */
  readonly gateway: Gateway
  /** The topic or group in the path. */
  readonly name: string
  readonly params: PathParams
  /** The path with its query. */
  readonly url: string | undefined
  readonly headers: IncomingHttpHeaders
  readonly caller: HttpCaller
  readonly sessions: ConsoleSessions
  /** Returns a view of the node, filtered by the client's ACLs. */
  readonly seen: () => CallerView
  readonly body: unknown
  readonly bodyBytes: number
  /** How many bytes of records the response may have. */
  readonly responseBytesMax: number
  /** Returns a signal for long polling, which aborts when the client disconnects or the node stops. */
  readonly signal: () => AbortSignal
}

export interface Reply {
  readonly status: number
  readonly body: object
  /** Extra log fields besides the action, the user and the path: names and counts, never record values or passwords. */
  readonly logged?: Readonly<Record<string, string | number | boolean | null | readonly (string | number)[]>>
  /** Called if the response could not be sent. */
  readonly onUnsent?: () => void
}

export interface FoundRoute {
  readonly route: WriteRoute
  /** The route's method and path pattern, as in `POST /api/v1/groups/:name/retry`. */
  readonly key: string
  /** The path parameters, still percent-encoded. */
  readonly params: Readonly<Record<string, string | undefined>>
}
