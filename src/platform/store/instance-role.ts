/** `credentials=instance`: the role of an EC2 instance, which Amazon's library gets from the instance metadata service. */
import { fromInstanceMetadataSource } from '@smithy/credential-provider-imds'
import { TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import type { Clock } from '../../io/clock.ts'
import { type CredentialSource, type Environment, RefreshingCredentialSource } from './credentials.ts'

const silenceMsMax = 2_000
/**
 * Credentials count as valid for at least this long. During an IAM outage, the service keeps returning expired
 * credentials, and S3 accepts them.
 */
const validMsMin = 5 * 60_000

export function credentialsOfInstance(environment: Environment, clock: Clock): CredentialSource {
  // With any other environment, a test that configures a mock would reach the real service.
  invariant(environment === process.env, "Amazon's library finds the metadata service through process.env")
  return new RefreshingCredentialSource(async () => {
    // A provider that has once fallen back to version 1 of the service can stay there, so each load has a new one.
    const provider = fromInstanceMetadataSource({ timeout: silenceMsMax, maxRetries: 0 })
    const { accessKeyId, secretAccessKey, sessionToken = null, expiration } = await provider().catch(rethrow)
    const endMs = Math.max(expiration?.getTime() || 0, clock.nowMs() + validMsMin)
    return { accessKeyId, secretAccessKey, sessionToken, endMs }
  }, clock)
}

/** The library's own message is left out, because it may quote a response. */
function rethrow({ statusCode, code, message }: NodeJS.ErrnoException & { statusCode?: number }): never {
  const service = 'the EC2 instance metadata service'
  if (statusCode === 404) throw new TidelogError('STORE_DENIED', `${service} says that this instance has no role`)
  if (statusCode === 403) throw new TidelogError('STORE_DENIED', `${service} is turned off (HTTP 403)`)
  const why = statusCode ? ` (HTTP ${statusCode})` : code ? ` (${code})` : /^Timeout/.test(message) ? ' in time' : ''
  // The response with the session token does not reach a container, and the library then tries without one.
  const hint = statusCode === 401 ? "; in a container, the instance's metadata hop limit must be at least 2" : ''
  throw new TidelogError('STORE_BUSY', `${service} sent no credentials${why}${hint}`)
}
