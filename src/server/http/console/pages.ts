/**
 * Serves the browser console: its page at `/` for clients that prefer HTML, and its files below `/console/`. They hold
 * no data, so they need no authentication. A node that is not ready serves them too, and the page then shows why.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { RateLimitedLog } from '../../logging/log.ts'
import { refuse } from '../answer.ts'
import { type Problem, problem, problemStatus } from '../problem.ts'

const folder = '/console/'

/**
 * The console page may load only its own files and call only its own node. It may not turn strings into markup or code,
 * or be shown in a frame.
 */
const contentSecurityPolicy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "font-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join('; ')

const commonHeaders = {
  'content-security-policy': contentSecurityPolicy,
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  'referrer-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  // The browser caches the files but revalidates them each time, so an upgrade shows at the next reload.
  'cache-control': 'no-cache',
  vary: 'accept, accept-encoding',
}

export function consolePages(log: RateLimitedLog) {
  return {
    wants: ({ headers }: IncomingMessage, path: string) =>
      path === '/' ? prefersHtml(headers.accept) : path.startsWith(folder),
    serve(request: IncomingMessage, response: ServerResponse, path: string): void {
      send(request, response, path).catch(error => {
        const what = 'the files of the console could not be loaded'
        log.error('console', { cause: String(error) }, what)
        const hint = "see the broker's log; in a checkout, run 'npm install' with the development dependencies"
        refuse(request, response, problem('FAILED', what, hint))
      })
    },
    explain(response: ServerResponse, { code, message, hint }: Problem): void {
      const headers = { ...commonHeaders, 'content-type': 'text/plain; charset=utf-8', connection: 'close' }
      response.writeHead(problemStatus[code], headers)
      response.end(`The tidelog console cannot be shown: ${message} (${code}).\n\nTo open it, ${hint}.\n`)
    },
  }
}

async function send(request: IncomingMessage, response: ServerResponse, path: string): Promise<void> {
  const [{ consoleFiles }, { acceptsGzip }] = await Promise.all([import('./files.ts'), import('../gzip.ts')])
  const name = path.slice(folder.length)
  // The page's links are relative, so it works only at the root.
  if (path === folder || name === 'index.html') return void response.writeHead(302, { location: '../' }).end()
  const file = (await consoleFiles()).get(path === '/' ? 'index.html' : name)
  if (file === undefined) {
    const message = `there is nothing at ${path.slice(0, 200)}`
    return refuse(request, response, problem('UNKNOWN_PATH', message, 'the console is at /'))
  }
  const headers = { ...commonHeaders, etag: file.etag }
  if (request.headers['if-none-match']?.includes(file.etag)) return void response.writeHead(304, headers).end()
  const gzipped = acceptsGzip(request.headers['accept-encoding']) ? file.gzipped : null
  const body = gzipped ?? file.plain
  response.writeHead(200, {
    ...headers,
    'content-type': file.type,
    'content-length': body.length,
    ...(gzipped !== null && { 'content-encoding': 'gzip' }),
  })
  response.end(request.method === 'HEAD' ? undefined : body)
}

/**
 * Whether the Accept header is a browser's: it lists `text/html` alone or with XHTML, and not JSON. Java's
 * HttpURLConnection sends `text/html, image/gif, image/jpeg, ...` by default, and such programs must keep getting JSON.
 */
function prefersHtml(accept = ''): boolean {
  const named = accept
    .toLowerCase()
    .split(',')
    .filter(range => !/;\s*q=0(?:\.0*)?\s*$/.test(range))
    .map(range => range.split(';', 1)[0]?.trim())
  if (!named.includes('text/html') || named.includes('application/json')) return false
  return named.length === 1 || named.includes('application/xhtml+xml')
}
