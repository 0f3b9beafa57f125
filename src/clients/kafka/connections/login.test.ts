/** Logins with passwords and tokens, against the broker's SASL service and against servers that cheat. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { inspect } from 'node:util'
import { apis } from '../../../wire/api-keys.ts'
import type { ConnectOptions } from '../api/types.ts'
import { passwordMechanisms, settingsOf } from '../core/settings.ts'
import { account, requireLogins, tokenFor } from '../testing/logins.ts'
import { addressOfNode } from '../testing/network.ts'
import { failureOf, range } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'
import { Cluster } from './cluster.ts'
import { requests } from './requests.ts'

const one = { topics: { t: 1 } }
const produce = (rig: Rig, options: ConnectOptions) => rig.connect(options).topic('t').produce({ value: 1 })
const refusalOf = (rig: Rig, options: ConnectOptions) =>
  failureOf(produce(rig, options)).then(({ code, message }) => `${code} ${message}`)
const mechanismsTried = (rig: Rig) => [
  ...new Set(rig.network.sent(apis.saslHandshake).map(({ body }) => body.mechanism)),
]

describe('a login with a password', () => {
  for (const mechanism of passwordMechanisms) {
    it(
      `succeeds with ${mechanism}`,
      rigged(one, async rig => {
        requireLogins(rig, passwordMechanisms)
        await produce(rig, { ...account, mechanism })
        assert.deepEqual(mechanismsTried(rig), [mechanism])
      }),
    )

    it(
      `is tried only once with ${mechanism} if the password is wrong, which no error shows`,
      rigged(one, async rig => {
        requireLogins(rig, passwordMechanisms)
        const error = await failureOf(produce(rig, { ...account, password: 'hunter2', mechanism }))
        assert.match(
          `${error.code} ${error.message}`,
          /^REFUSED.*refused the login.*Check user and password.*not stored/,
        )
        assert.doesNotMatch(inspect(error, { depth: null }), /hunter2/)
        assert.equal(rig.network.dialed.length, 1)
      }),
    )
  }

  for (const [offered, tls, used] of [
    [passwordMechanisms, true, 'SCRAM-SHA-512'],
    [['PLAIN', 'SCRAM-SHA-256'], true, 'SCRAM-SHA-256'],
    [['SCRAM-SHA-256'], false, 'SCRAM-SHA-256'],
    [['PLAIN'], true, 'PLAIN'],
  ] as const) {
    it(
      `chooses ${used} from ${offered.join(', ')} ${tls ? 'with' : 'without'} TLS`,
      rigged(one, async rig => {
        requireLogins(rig, offered)
        await produce(rig, { ...account, tls })
        assert.deepEqual([mechanismsTried(rig).at(-1), rig.warnings], [used, []])
      }),
    )
  }

  it(
    'does not fall back on PLAIN without TLS',
    rigged(one, async rig => {
      requireLogins(rig, ['PLAIN'])
      assert.match(await refusalOf(rig, account), /^CONFIG.*only PLAIN.*set mechanism: 'PLAIN'.*or use TLS/)
      assert.deepEqual(rig.network.sent(apis.saslAuthenticate), [])
    }),
  )

  it(
    'uses no other mechanism than the one that is named',
    rigged(one, async rig => {
      requireLogins(rig, ['PLAIN'])
      assert.match(
        await refusalOf(rig, { ...account, tls: true, mechanism: 'SCRAM-SHA-256' }),
        /^CONFIG.*does not offer SCRAM-SHA-256, only PLAIN/,
      )
      assert.deepEqual(rig.network.sent(apis.saslAuthenticate), [])
    }),
  )

  it(
    'says so if the listener has no SASL',
    rigged(one, async rig => {
      assert.match(await refusalOf(rig, account), /^CONFIG.*has no SASL.*leave out user/)
    }),
  )

  it(
    'is advised if the client has none and the broker closes its connections',
    rigged(one, async rig => {
      requireLogins(rig, passwordMechanisms)
      assert.match(await refusalOf(rig, { timeoutMs: 3000 }), /^TIMED_OUT.*give user and password, or a token/)
    }),
  )

  it(
    'is repeated on a busy connection before each session ends, and no batch is sent twice',
    rigged(one, async rig => {
      requireLogins(rig, passwordMechanisms, 300)
      rig.network.latencyMs = 5
      const topic = rig.connect(account).topic('t')
      const calls = []
      for (const value of range(500)) calls.push(topic.produce({ value }), await rig.sleep(7))
      await Promise.all(calls)
      assert.deepEqual(await rig.values('t'), range(500))
      assert.equal(rig.network.dialed.length, 2)
      assert.ok(rig.network.sent(apis.saslHandshake).length > 10)
    }),
  )
})

describe('SCRAM refuses a server', () => {
  const cheats: Record<string, [step: number, change: (text: string) => string]> = {
    "that drops the client's nonce": [0, text => text.replace(/^r=./, 'r=x')],
    'that asks for too few iterations': [0, text => text.replace('i=4096', 'i=4095')],
    'that asks for too many iterations': [0, text => text.replace('i=4096', 'i=1000001')],
    'that sends no challenge': [0, () => ''],
    'whose signature is wrong': [1, text => text.replace(/^v=../, 'v=AA')],
    'that sends no signature': [1, () => ''],
  }
  for (const [what, [step, change]] of Object.entries(cheats)) {
    it(
      `${what}, and sends it nothing more`,
      rigged(one, async rig => {
        requireLogins(rig, passwordMechanisms)
        rig.network.on(apis.saslAuthenticate, async ({ forward }) => {
          const response = await forward()
          const isStep = rig.network.sent(apis.saslAuthenticate).length === step + 1
          return isStep ? { ...response, authBytes: Buffer.from(change(String(response.authBytes))) } : response
        })
        assert.match(await refusalOf(rig, account), /^CONFIG.*may not be the broker/)
        assert.equal(rig.network.requests.length, 3 + step)
      }),
    )
  }
})

describe('a login with a password function', () => {
  for (const mechanism of passwordMechanisms) {
    it(
      `outlasts a time in which the function returns a refused password, with ${mechanism}`,
      rigged(one, async rig => {
        requireLogins(rig, passwordMechanisms)
        const password = async () => (rig.nowMs > 500 && rig.nowMs < 5000 ? 'outdated' : account.password)
        const kafka = rig.connect({ user: account.user, password, mechanism })
        await kafka.ping()
        await rig.sleep(1000)
        rig.network.cut()
        await kafka.ping()
        assert.ok(rig.nowMs >= 5000)
        assert.match(String(rig.warnings), /refused the login/)
      }),
    )
  }

  it(
    'fails at once if the first password is wrong or missing, and names a function that throws or hangs',
    rigged(one, async rig => {
      requireLogins(rig, passwordMechanisms)
      const using = (password: () => unknown) =>
        refusalOf(rig, { user: account.user, password: password as never, timeoutMs: 2000, requestTimeoutMs: 900 })
      assert.match(await using(() => 'hunter2'), /^REFUSED.*Check user and password/)
      assert.match(await using(() => undefined), /^CONFIG The password must be a string/)
      assert.match(await using(() => assert.fail('no vault')), /^TIMED_OUT.*password function failed: no vault/)
      assert.match(await using(() => new Promise(() => {})), /^TIMED_OUT.*Check the password function/)
    }),
  )
})

describe('a login with a token', () => {
  const withTokens = (test: (rig: Rig) => Promise<void>) =>
    rigged(one, rig => {
      requireLogins(rig, ['OAUTHBEARER'])
      return test(rig)
    })

  // franz-go#249, aiokafka#1080
  it(
    'is renewed ten times on the same connections, with no rebalance',
    withTokens(async rig => {
      const topic = rig.connect({ token: async () => tokenFor(rig, 10_000) }).topic('t')
      const values: unknown[] = []
      topic.consume(({ value }) => values.push(value), { group: 'g' })
      await topic.produce({ value: -1 })
      await rig.until(() => values.length === 1)
      const counts = () => [rig.network.dialed.length, rig.network.sent(apis.joinGroup).length]
      const before = counts()
      for (const value of range(100)) await topic.produce({ value }).then(() => rig.sleep(1000))
      assert.deepEqual([values, counts(), rig.warnings], [[-1, ...range(100)], before, []])
      for (const api of [apis.produce, apis.fetch, apis.heartbeat]) {
        const { connection } = rig.network.sent(api).at(-1)!
        assert.ok(rig.network.sent(apis.saslHandshake).filter(sent => sent.connection === connection).length >= 10)
      }
    }),
  )

  it(
    'is renewed before the next request if the session has ended in an idle time',
    withTokens(async rig => {
      const topic = rig.connect({ token: () => tokenFor(rig, 1000) }).topic('t')
      for (const value of [1, 2]) await topic.produce({ value }).then(() => rig.sleep(60_000))
      assert.deepEqual([rig.network.sent(apis.produce).length, rig.network.dialed.length], [2, 2])
    }),
  )

  it(
    'is renewed within the time limit of the request that waits for it, so a frozen broker costs a member no session',
    withTokens(async rig => {
      const topic = rig.connect({ token: () => tokenFor(rig, 5000) }).topic('t')
      let revoked = 0
      topic.consume(() => {}, { group: 'g', onRevoked: () => void revoked++ })
      await rig.until(() => rig.network.sent(apis.heartbeat).length > 0)
      const { connection } = rig.network.sent(apis.heartbeat)[0]!
      rig.network.on(apis.saslHandshake, sent => (sent.connection === connection ? 'silence' : undefined))
      await rig.sleep(60_000)
      assert.notEqual(rig.network.sent(apis.heartbeat).at(-1)?.connection, connection)
      assert.equal(revoked, 0)
    }),
  )

  it(
    'sends the extensions',
    withTokens(async rig => {
      const token = tokenFor(rig, 60_000)
      await produce(rig, { token: `${token}\n`, tokenExtensions: { logicalCluster: 'lkc-1' } })
      const sent = String(rig.network.sent(apis.saslAuthenticate)[0]?.body.authBytes)
      assert.equal(sent, `n,,\x01auth=Bearer ${token}\x01logicalCluster=lkc-1\x01\x01`)
    }),
  )

  it(
    'fails at once with a token that is refused or malformed',
    withTokens(async rig => {
      assert.match(await refusalOf(rig, { token: tokenFor(rig, -1) }), /^REFUSED.*token has expired.*Check the token/)
      assert.match(await refusalOf(rig, { token: 'Bearer abc' }), /^CONFIG.*without "Bearer"/)
      assert.ok(rig.nowMs < 100)
    }),
  )

  it(
    "acknowledges Kafka's challenge, and then reports the refusal",
    withTokens(async rig => {
      const challenge = { errorCode: 0, errorMessage: null, authBytes: Buffer.from('{"status":"invalid_token"}') }
      void rig.network.once(
        apis.saslAuthenticate,
        () => challenge,
        () => ({ ...challenge, errorCode: 58, errorMessage: 'invalid_token' }),
      )
      assert.match(await refusalOf(rig, { token: 'abc' }), /^REFUSED.*invalid_token/)
      assert.equal(String(rig.network.sent(apis.saslAuthenticate)[1]?.body.authBytes), '\x01')
    }),
  )

  it(
    'names a token function that hangs until the broker closes the connection, and aborts its signal',
    withTokens(async rig => {
      const signals: AbortSignal[] = []
      const token = ({ signal }: { signal: AbortSignal }) => {
        signals.push(signal)
        void rig.sleep(1000).then(() => rig.network.cut())
        return new Promise<string>(() => {})
      }
      assert.match(await refusalOf(rig, { token, timeoutMs: 1500 }), /^TIMED_OUT.*token function had not returned/)
      assert.equal(signals[0]?.aborted, true)
    }),
  )

  const mishaps: Record<string, [(rig: Rig) => Promise<string>, RegExp]> = {
    throws: [() => Promise.reject(new Error('no provider')), /token function failed: no provider/],
    'throws with a cause': [
      () => Promise.reject(new Error('fetch failed', { cause: { code: 'ECONNRESET' } })),
      /token function failed: fetch failed \(caused by ECONNRESET\)/,
    ],
    hangs: [() => new Promise(() => {}), /login took too long\. Check the token function/],
    'returns an expired token': [async rig => tokenFor(rig, -1), /token has expired/],
  }
  for (const [what, [mishap, report]] of Object.entries(mishaps)) {
    it(
      `is retried and reported while a function that has worked ${what}`,
      withTokens(async rig => {
        const token = () => (rig.nowMs > 500 && rig.nowMs < 10_000 ? mishap(rig) : tokenFor(rig, 1000))
        const topic = rig.connect({ token }).topic('t')
        for (const value of [1, 2]) await topic.produce({ value }).then(() => rig.sleep(2000))
        assert.match(String(rig.warnings), report)
        assert.deepEqual(await rig.values('t'), [1, 2])
      }),
    )
  }
})

it(
  'a session that cannot be renewed gives way to a new connection before it ends, and no request fails',
  rigged(one, async rig => {
    const loginsMs: number[] = []
    const run = async () => {
      loginsMs.push(rig.nowMs)
      return { lifetimeMs: 10_000, isRenewable: false }
    }
    const cluster = new Cluster(rig.host, settingsOf(addressOfNode(1), {}), { run })
    for (const _ of range(25)) {
      await cluster.request(requests.metadata, { topics: [] })
      assert.ok(rig.nowMs - loginsMs.at(-1)! < 10_000)
      await rig.sleep(1000)
    }
    assert.deepEqual([loginsMs.length, rig.network.sent(apis.apiVersions).length], [4, 4])
    cluster.pool.close()
  }),
)
