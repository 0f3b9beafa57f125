/**
 * `credentials=sso`: the role of the IAM Identity Center profile `AWS_PROFILE`, after `aws sso login`. Amazon's library
 * reads the profile and refreshes the login. Its requests use our client, for the proxy, the limits and the errors.
 */
import { fromSSO } from '@aws-sdk/credential-provider-sso'
import { TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import type { Clock } from '../../io/clock.ts'
import { type CredentialSource, type Environment, RefreshingCredentialSource } from './credentials.ts'
import { CredentialsEndpoint, reasonInJson } from './credentials-endpoint.ts'

interface LibraryRequest {
  readonly protocol: string
  readonly hostname: string
  readonly port?: number
  readonly path: string
  readonly query: Record<string, string>
  readonly headers: Record<string, string>
  readonly body?: string | Uint8Array
}

export function credentialsOfSso(environment: Environment, clock: Clock): CredentialSource {
  invariant(environment === process.env, "Amazon's library finds the profile and its services through process.env")
  return new RefreshingCredentialSource(async () => {
    // Our own error for the last request. The library's error hides the cause, or quotes the response.
    let failure: unknown = null
    const handle = async ({ protocol, hostname, port, path, query, headers, body }: LibraryRequest) => {
      try {
        const url = new URL(`${protocol}//${hostname}:${port ?? ''}${path}`)
        url.search = `${new URLSearchParams(query)}`
        const endpoint = new CredentialsEndpoint(url, environment, clock)
        const { status, text } = await endpoint.request(headers, body)
        const refusal = endpoint.refusal(status, reasonInJson(text), headers['x-amz-sso_bearer_token'] ?? '')
        const hasEnded = refusal.code === 'STORE_DENIED' && (status === 400 || status === 401)
        failure = hasEnded ? new TidelogError('STORE_DENIED', `${refusal.message}; run aws sso login`) : refusal
        return { response: { statusCode: status, headers: {}, body: Buffer.from(text) } }
      } catch (error) {
        failure = error
        throw error
      }
    }
    // With `defaults_mode = auto`, the library would ask the instance metadata service for its region.
    const clientConfig = { requestHandler: { handle }, defaultsMode: 'standard', maxAttempts: 1 } as const
    const provider = fromSSO({ ignoreCache: true, clientConfig })
    const role = await provider().catch(error => Promise.reject(failure ?? error))
    const { accessKeyId, secretAccessKey, sessionToken = null, expiration } = role
    return { accessKeyId, secretAccessKey, sessionToken, endMs: Number(expiration) }
  }, clock)
}
