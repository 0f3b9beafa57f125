/** Gets tokens from a provider's token endpoint or from a command, within limits on time and size. */
import { once } from 'node:events'
import type { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ConnectionOptions } from 'node:tls'
import { systemCode } from '../../../base/errors.ts'
import { sendRequest } from '../../../platform/store/http-request.ts'
import { proxyFor } from '../../../platform/store/proxy.ts'
import { fieldsOf } from './tokens.ts'

export interface ClientCredentials {
  readonly url: URL
  readonly id: string
  readonly secret: string
  /** RFC 6749 encodes the id and the secret, but not all providers decode them, so Kafka does it only on request. */
  readonly isEncoded: boolean
  readonly parameters: Readonly<Record<string, string>>
  readonly tls: ConnectionOptions
}

interface Response {
  readonly status: number
  readonly text: string
}

const outputCharsMax = 1 << 18
const attemptsMax = 3
const retryMs = 200
const refusals = [400, 401]
/** Errors that have nothing to do with the secret. Providers use all the others for a wrong secret too. */
const otherCauses: readonly unknown[] = [
  'invalid_scope',
  'invalid_target',
  'invalid_resource',
  'unsupported_grant_type',
]

/** The client credentials grant. A redirect is not followed, because it would pass the secret on. */
export async function requestToken(client: ClientCredentials, timeoutMs: number): Promise<string> {
  const signal = AbortSignal.timeout(timeoutMs)
  for (let attempts = 1; ; await sleep(retryMs * attempts++)) {
    const [last, inHeader] = await postEitherWay(client, signal).catch((error: Error): [Response] => {
      if (signal.aborted) throw new Error(`it did not respond within ${timeoutMs} ms`)
      const hint = /SELF_SIGNED|UNABLE_TO/.test(String((error as { code?: string }).code))
        ? '; set https.ca.location'
        : ''
      return [{ status: 0, text: `${error.message || systemCode(error)}${hint}` }]
    })
    const { status, text } = last
    const { error, access_token: token } = fieldsOf(text)
    if (status === 200 && (token || !error)) return text
    if (attempts < attemptsMax && (status === 0 || status === 429 || status >= 500)) continue
    if (status === 0) throw new Error(text)
    const [first, second] = [inHeader ?? last, last].map(one => refusalText(one, client.secret))
    if (inHeader === undefined) throw new Error(second)
    const said = first === second ? first : `with the secret in the header: ${first}; in the body: ${second}`
    const mayNeedEncoding = !client.isEncoded && /[^\w.~-]/.test(client.id + client.secret)
    throw new Error(said + (mayNeedEncoding ? '; the provider may need sasl.oauthbearer.header.urlencode=true' : ''))
  }
}

/**
 * Requests a token with the secret in the header, as is standard, and then in the body, which some providers require.
 * Also returns the first refusal if it may name the cause.
 */
async function postEitherWay(
  client: ClientCredentials,
  signal: AbortSignal,
): Promise<[last: Response, inHeader?: Response]> {
  const { id, secret, isEncoded } = client
  const hasOtherCause = ({ text }: Response) => otherCauses.includes(fieldsOf(text)['error'])
  const first = await post(client, [id, secret].map(isEncoded ? encodeURIComponent : String).join(':'), signal)
  if (!refusals.includes(first.status) || hasOtherCause(first)) return [first]
  const parameters = { ...client.parameters, client_id: id, client_secret: secret }
  const second = await post({ ...client, parameters }, null, signal)
  return hasOtherCause(second) ? [second] : [second, first]
}

/** Describes a refusal. Redacts the secret in each of its encodings, because a provider may echo it. */
function refusalText({ status, text }: Response, secret: string): string {
  const { error, error_description: description } = fieldsOf(text)
  const said = [`status ${status}`, error, description].filter(one => typeof one === 'string').join(', ')
  const forms = [new URLSearchParams({ '': secret }).toString().slice(1), encodeURIComponent(secret), secret]
  return excerptOf(forms.reduce((rest, form) => rest.replaceAll(form, '…'), said))
}

async function post({ url, parameters, tls }: ClientCredentials, auth: string | null, signal: AbortSignal) {
  const response = await sendRequest(url, {
    proxy: proxyFor(url, process.env),
    method: 'POST',
    headers: {
      accept: 'application/json',
      'content-type': 'application/x-www-form-urlencoded',
      ...(auth !== null && { authorization: `Basic ${Buffer.from(auth).toString('base64')}` }),
    },
    body: new URLSearchParams({ grant_type: 'client_credentials', ...parameters }).toString(),
    tls,
    signal,
    responseBytesMax: outputCharsMax,
  })
  return { status: response.status, text: response.body.toString() }
}

/** Runs a shell command. It gets no standard input, which may hold the records of `produce`. */
export async function runTokenCommand(command: string, timeoutMs: number): Promise<string> {
  // With a process group, a timeout also ends what the shell has started.
  const detached = process.platform !== 'win32'
  const { spawn } = process.getBuiltinModule('node:child_process')
  const child = spawn(command, { shell: true, detached, stdio: ['ignore', 'pipe', 'pipe'] })
  const signal = AbortSignal.timeout(timeoutMs)
  const ending = Promise.all([textOf(child.stdout), textOf(child.stderr), once(child, 'close', { signal })])
  const [output, errors, [code, cause]] = await ending.catch(error => {
    try {
      if (child.pid !== undefined) process.kill(detached ? -child.pid : child.pid, 'SIGKILL')
    } catch {
      // It has ended.
    }
    throw signal.aborted ? new Error(`it did not end within ${timeoutMs} ms`) : error
  })
  if (code === 0) return output
  throw new Error(`it ended with ${code ?? cause}: ${excerptOf(errors.trim().split('\n').at(-1) || 'no message')}`)
}

async function textOf(stream: Readable): Promise<string> {
  let text = ''
  for await (const part of stream.setEncoding('utf8')) {
    text += part
    if (text.length > outputCharsMax) throw new Error('its output is too long')
  }
  return text
}

export const excerptOf = (text: string): string => text.slice(0, 300).replaceAll(/\p{Cc}+/gu, ' ')
