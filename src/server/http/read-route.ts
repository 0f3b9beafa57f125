/** A route that changes nothing: a GET of an authenticated client, answered with JSON or with a stream. */
import type { AccessRule, OpenRule } from '../../broker/access/api-permissions.ts'
import type { HttpCaller } from './callers.ts'
import type { Query } from './paging.ts'
import type { Seen } from './subject.ts'
import type { Permissions } from './write-guard.ts'

export interface ReadRoute {
  /** What the client needs on the cluster. Routes about topics and groups are open, and check each of those themselves. */
  readonly rule: AccessRule | OpenRule
  /** The response has keys, values or headers of records, which not every client of a node without users may read. */
  readonly showsRecords?: true
  /** Also served to a client that has yet to log in. It must not use `seen`. */
  readonly isPublic?: true
  /** Resolves with the JSON body, or with a `Streamed`. May throw `HttpProblem`. */
  run(seen: Seen, call: ReadCall): Promise<unknown>
}

/** By path, as in `/api/v1/topics/:name/configs`. */
export type ReadRoutes = Readonly<Record<string, ReadRoute>>

export interface ReadCall {
  /** The decoded `:parts` of the path. */
  readonly params: PathParams
  readonly query: Query
  /** Aborts when the client has gone or the node stops. */
  readonly signal: () => AbortSignal
  readonly client: () => Client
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
