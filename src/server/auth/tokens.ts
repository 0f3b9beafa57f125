/**
 * Validates OAUTHBEARER tokens. A token must be signed by a key of the configured JWK set, which is a file or a URL. A
 * client cannot point to other keys. The library checks signatures and times, and `token-claims.ts` derives the
 * principal.
 */

import { errors, jwtVerify } from 'jose'
import type { TokenSettings } from '../../config/token-settings.ts'
import type { Clock } from '../../io/clock.ts'
import { AuthenticationBusy, AuthenticationFailed } from '../../security/authentication.ts'
import { identityIn, personIn } from '../../security/token-claims.ts'
import type { Tokens } from '../../security/users.ts'
import type { Logger } from '../logging/log.ts'
import { JwksCache } from './token-keys.ts'

/** Only asymmetric algorithms. With a shared secret, any party that can verify a token could also forge one. */
const algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA']
const tokenCharsMax = 16_384

export class OAuthTokenValidator implements Tokens {
  readonly #settings: TokenSettings
  readonly #clock: Clock
  readonly keys: JwksCache

  constructor(settings: TokenSettings, clock: Clock, log: Logger) {
    this.#settings = settings
    this.#clock = clock
    this.keys = new JwksCache(settings.keysUrl, clock, log)
  }

  async check(token: string): ReturnType<Tokens['check']> {
    const { issuer, audience, clockSkewSeconds, nameClaim } = this.#settings
    if (token.length > tokenCharsMax) throw refusal()
    const verified = await jwtVerify(token, this.keys.find, {
      algorithms,
      clockTolerance: clockSkewSeconds,
      currentDate: new Date(this.#clock.nowMs()),
      requiredClaims: ['exp', nameClaim],
      ...(issuer === null ? {} : { issuer }),
      ...(audience.length === 0 ? {} : { audience: [...audience] }),
    }).catch((error: unknown) => {
      if (error instanceof AuthenticationBusy) throw error
      const failure = new AuthenticationFailed(refusal().message, { cause: error })
      // The library checks the claims only after it has verified the signature.
      if (error instanceof errors.JWTExpired || error instanceof errors.JWTClaimValidationFailed)
        failure.person = personIn(error.payload, this.#settings)
      throw failure
    })
    const { exp = 0 } = verified.payload
    // `exp` may be any number, and responses carry the expiry as an integer.
    return {
      ...identityIn(verified.payload, this.#settings),
      expiresAtMs: Math.min(Math.floor(exp * 1000), Number.MAX_SAFE_INTEGER),
    }
  }
}

const refusal = () => new AuthenticationFailed('Authentication failed: the token is not valid here')
