/** Puts the broker's own SASL service before a rig's nodes, with one user and tokens that name their expiry. */
import assert from 'node:assert/strict'
import { pbkdf2Sync } from 'node:crypto'
import { pino } from 'pino'
import { AuthenticationFailed, type SaslExchange, type SaslMechanism } from '../../../security/authentication.ts'
import { readBearer } from '../../../security/bearer.ts'
import { readPlain, wrongPassword } from '../../../security/plain.ts'
import { credentialOf, keyLengthOf, type ScramMechanism, ScramServer } from '../../../security/scram.ts'
import { KafkaSaslService } from '../../../server/kafka/sasl.ts'
import { AuthenticationLog } from '../../../server/logging/authentication-log.ts'
import type { Rig } from './rig.ts'

/** SCRAM has to escape this name, and must not normalize this password. */
export const account = { user: 'ada=,ä', password: 'sésame\u00a0ouvre' }

export const tokenFor = (rig: Rig, lifetimeMs: number): string => `until-${rig.clock.nowMs() + lifetimeMs}`

const scramCredentials = new Map<ScramMechanism, ReturnType<typeof credentialOf>>()

export function requireLogins(rig: Rig, mechanisms: readonly SaslMechanism[], sessionMsMax = 0): void {
  const { clock, network } = rig
  const authenticator = {
    mechanisms,
    begin: (mechanism: SaslMechanism) => exchangeOf(rig, mechanism),
    byPassword: () => assert.fail(),
    byToken: () => assert.fail(),
    isStillValid: () => true,
  }
  const log = new AuthenticationLog(pino({ level: 'silent' }), clock)
  const options = { authenticator, mechanisms, sessionMsMax, clock, log, isAlwaysAsked: true, isEncrypted: false }
  for (const [id, server] of network.servers) {
    const service = { responseSize: () => 'small' as const, respond: server.handle.bind(server) }
    const sasl = new KafkaSaslService({ ...options, service })
    network.servers.set(id, { handle: (frame, connection) => sasl.respond(frame, connection) })
  }
}

function exchangeOf(rig: Rig, mechanism: SaslMechanism): SaslExchange {
  const accepted = (toClient: Buffer = Buffer.alloc(0), expiresAtMs: number | null = null) => ({
    toClient,
    login: { principal: 'User:ada' as const, mechanism, expiresAtMs },
  })
  let scram: ScramServer | null = null
  return {
    async next(message) {
      if (mechanism === 'OAUTHBEARER') {
        const expiresAtMs = Number(readBearer(message).replace('until-', ''))
        if (expiresAtMs > rig.clock.nowMs()) return accepted(undefined, expiresAtMs)
        throw new AuthenticationFailed('The token has expired')
      }
      if (mechanism === 'PLAIN') {
        const { user, password } = readPlain(message)
        if (user === account.user && password === account.password) return accepted()
        throw wrongPassword
      }
      if (scram === null) {
        scram = new ScramServer({ mechanism, nonce: 'server', credential: () => scramCredentialOf(mechanism) })
        return { toClient: scram.challenge(message), login: null }
      }
      const { user, toClient } = scram.conclude(message)
      assert.equal(user, account.user)
      return accepted(toClient)
    },
  }
}

function scramCredentialOf(mechanism: ScramMechanism) {
  if (!scramCredentials.has(mechanism)) {
    const how = { salt: Buffer.from('salt'), iterations: 4096 }
    const bytes = keyLengthOf(mechanism)
    const salted = pbkdf2Sync(account.password, how.salt, how.iterations, bytes, `sha${8 * bytes}`)
    scramCredentials.set(mechanism, credentialOf(mechanism, salted, how))
  }
  return scramCredentials.get(mechanism)!
}
