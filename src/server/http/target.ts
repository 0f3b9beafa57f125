/**
 * Parses a request's target and host (RFC 9112, 3.2). If the target is an absolute URL, as sent to proxies, its host
 * overrides the Host header. An ambiguous request is rejected, because a proxy and this server could read it
 * differently.
 */
import type { IncomingMessage } from 'node:http'
import { hostOf } from './hosts.ts'
import { type Problem, problem } from './problem.ts'

const hint = 'send one Host header, with a name or an address'
const noHost = problem('BAD_REQUEST', 'the request has no Host header', hint)
const manyHosts = problem('BAD_REQUEST', 'the request has more than one Host header', hint)
const badHost = problem('BAD_REQUEST', 'the Host header is not a valid host', hint)
const badTarget = problem('BAD_REQUEST', 'the target is neither a path nor a URL of http', 'ask for a path, as /readyz')

export interface RequestTarget {
  /** Undefined if an HTTP/1.0 client sent no Host header. */
  readonly host: string | undefined
}

/** Validates the target, and rewrites `request.url` to just the path and the query, whichever form the client used. */
export function takeTarget(request: IncomingMessage): RequestTarget | { readonly refusal: Problem } {
  const { url = '', httpVersion, headersDistinct } = request
  const { host: hosts = [] } = headersDistinct
  const [host] = hosts
  if (hosts.length > 1) return { refusal: manyHosts }
  if (host === undefined && httpVersion === '1.1') return { refusal: noHost }
  if (host !== undefined && host !== '' && hostOf(host) === null) return { refusal: badHost }
  if (url.startsWith('/') || url === '*') {
    request.url = withWholeSubject(withDotNames(url))
    return { host }
  }
  const [, authority, path = ''] = /^http:\/\/([^/?#]+)([/?].*)?$/i.exec(url) ?? []
  if (authority === undefined || hostOf(authority) === null) return { refusal: badTarget }
  request.url = withDotNames(path.startsWith('/') ? path : `/${path}`)
  return { host: authority }
}

/**
 * Restores the topic or group names `.` and `..`. Browsers normalize them out of a path, so pages send them with the
 * prefix `%FF`. That byte is invalid in UTF-8, so no real name begins with it.
 */
function withDotNames(url: string): string {
  if (!url.includes('/%FF.')) return url
  return url.replace(/^(\/api\/v1\/[^?]*\/)%FF(\.\.?)(?=[/?]|$)/, (_, head, dots) => head + '%2E'.repeat(dots.length))
}

const subjectPath =
  /^(\/(?:(?:compatibility\/)?subjects|config|mode)\/)([^/?][^?]*?)((?:\/versions(?:\/[\w-]+){0,2})?\/?(?:\?.*)?)$/

/** Encodes the slashes in a subject of the schema registry again. nginx decodes them when it removes a path prefix. */
function withWholeSubject(url: string): string {
  return url.replace(subjectPath, (_, head, subject, tail) => head + subject.replaceAll('/', '%2F') + tail)
}
