/** What a row of the route table holds. `routes/all.ts` has the table. */
import type { Schema } from '../../base/json-schema.ts'
import type { AccessRule, OpenRule } from '../../broker/access/api-permissions.ts'
import type { Door, SharedQuota } from '../../broker/gateway/gateway.ts'
import type { Sessions } from '../auth/sessions.ts'
import type { HttpCaller } from './callers.ts'
import type { Query } from './paging.ts'
import type { Seen } from './subject.ts'
import type { Permissions } from './write-guard.ts'

/** By method and path, as in `GET /api/v1/topics/:name`. */
export type Routes = {
  readonly [key: `GET ${string}`]: Operation & (ReadRoute | FixedRoute | HealthCheck)
  readonly [key: `${'POST' | 'PUT' | 'PATCH' | 'DELETE'} ${string}`]: Operation & WriteRoute
}

/** Makes the compiler check the result of `run` against the schema in `response`. */
export const read = <T>(route: Operation<T> & ReadRoute<NoInfer<T>>): Operation & ReadRoute => route

/** What the OpenAPI file says about a route. */
export interface Operation<T = unknown> {
  /** The name that generated clients give it, as in `listTopics`. */
  readonly id: string
  readonly summary: string
  /** The ACLs that it needs, and whatever else the schemas do not say. */
  readonly description?: string
  /** Parameters of the query; none is required unless `requiredQuery` names it. */
  readonly query?: Readonly<Record<string, Schema>>
  readonly requiredQuery?: readonly string[]
  readonly body?: Schema
  /** Of a success; 200 when left out. */
  readonly status?: number
  /** The JSON of a success. */
  readonly response?: Schema<T>
  /** Successes that are not one JSON value, by media type. For `application/x-ndjson` the schema is that of a line. */
  readonly content?: Readonly<Record<string, Schema>>
  /** The JSON of a health check that fails, by status. */
  readonly otherResponses?: Readonly<Record<number, Schema>>
  /** Fields that a refusal may have besides `code`, `message` and `hint`. */
  readonly refusalFields?: Readonly<Record<string, Schema>>
}

/** A response that is the same for every client. The broker does not check the request's credentials. */
export interface FixedRoute {
  readonly rule: OpenRule
  readonly fixed: object
}

/** `HttpServer` answers it without the table, so that a health check never waits for code to load. */
export interface HealthCheck {
  readonly isHealthCheck: true
}

/** A route that changes nothing: a GET of an authenticated client, answered with JSON or with a stream. */
export interface ReadRoute<T = unknown> {
  /** What the client needs on the cluster. Routes about topics and groups are open, and check each of those themselves. */
  readonly rule: AccessRule | OpenRule
  /** The response has keys, values or headers of records, which not every client of a node without users may read. */
  readonly showsRecords?: true
  /** Also served to a client that has yet to log in. It must not use `seen`. */
  readonly isPublic?: true
  /** Resolves with the JSON body, or with a `Streamed`. May throw `HttpProblem`. */
  run(seen: Seen, call: ReadCall): Promise<T | Streamed | Encoded>
}

export interface ReadCall {
  /** The decoded `:parts` of the path. */
  readonly params: PathParams
  readonly query: Query
  /** Aborts when the client has gone or the node stops. */
  readonly signal: () => AbortSignal
  readonly client: () => Client
  /** The page of metrics that all clients of this port share. */
  readonly metrics: () => Promise<Encoded>
}

export interface Client extends Permissions {
  readonly caller: HttpCaller
  /** How it can log in. */
  readonly methods: readonly ('password' | 'token')[]
}

export type PathParams = { readonly name: string } & Readonly<Record<string, string | undefined>>

/**
 * A response that is sent while it is produced. The next chunk is requested when the client has taken the last one and is within its
 * quota. The status is 200 from the start, so a route checks what it can before it returns this. If `chunks` throws, the connection is
 * closed, and the client sees that the response is incomplete. A connection that is silent for 30 seconds is closed too.
 */
export class Streamed {
  readonly contentType: string
  readonly chunks: AsyncIterable<string | Uint8Array>
  /** Makes the response a download. */
  readonly fileName: string | null

  constructor(contentType: string, chunks: AsyncIterable<string | Uint8Array>, fileName: string | null = null) {
    this.contentType = contentType
    this.chunks = chunks
    this.fileName = fileName
  }
}

/** A response whose bytes exist already, because many clients share them. */
export class Encoded {
  readonly contentType: string
  readonly bytes: Buffer
  readonly isGzipped: boolean

  constructor(contentType: string, bytes: Buffer, isGzipped: boolean) {
    this.contentType = contentType
    this.bytes = bytes
    this.isGzipped = isGzipped
  }
}

/** A route that changes something: a POST, PUT, PATCH or DELETE with a JSON body, which has passed the guard and is authenticated. */
export interface WriteRoute {
  /** What the log calls it, as in `delete topic`. Null for a route that is not logged: a preview, or the daily work on a queue. */
  readonly action: string | null
  /** Programs use it all day, so it is logged only for web pages. */
  readonly isRoutine?: true
  /** It changes nothing in the cluster, so a read-only node serves it too. */
  readonly isAboutSession?: true
  /** The quotas that the client waits for before the route runs. */
  readonly quotas: readonly SharedQuota[]
  /** May throw `HttpProblem`. */
  run(call: WriteCall): Promise<Reply>
}

export interface WriteCall {
  /** The broker under the client's ACLs. */
  readonly gateway: Door
  /** The topic or group in the path. */
  readonly name: string
  readonly params: PathParams
  readonly caller: HttpCaller
  readonly sessions: Sessions
  /** The node as the client may see it. */
  readonly seen: () => Seen
  readonly body: unknown
  readonly bodyBytes: number
  /** How many bytes of records the response may have. */
  readonly responseBytesMax: number
  /** For a route that waits. Aborts when the client has gone or the node stops. */
  readonly signal: () => AbortSignal
}

export interface Reply {
  readonly status: number
  readonly body: object
  /** What the log says besides the action, the user and the path: names and counts, never values or passwords. */
  readonly logged?: Readonly<Record<string, string | number | boolean | null | readonly (string | number)[]>>
  /** Called if the response could not be sent. */
  readonly onUnsent?: () => void
}

export interface FoundRoute {
  readonly route: WriteRoute
  /** As in `POST /api/v1/groups/:name/retry`. */
  readonly key: string
  /** Still percent-encoded. */
  readonly params: Readonly<Record<string, string | undefined>>
}
