/** `tidelog/kafka` logs in to Apache Kafka with each mechanism, and stays logged in on the same connections. */
import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { checkServerIdentity } from 'node:tls'
import { connect, KafkaError } from '../../src/kafka.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type LoginListener, setScramPassword } from '../apache-kafka/login-listener.ts'
import { Unsupported } from '../harness/agent.ts'
import { same } from '../harness/expect.ts'
import { type Stage, unique } from '../harness/stage.ts'
import { java } from './clients.ts'

const mechanisms = ['SCRAM-SHA-256', 'SCRAM-SHA-512', 'PLAIN'] as const
const waitMs = 60_000
const sessions = 4

export async function logins(stage: Stage): Promise<void> {
  const listener = stage.broker.loginListener
  if (listener === undefined) throw new Unsupported('only Apache Kafka is started with this listener')
  await addScramUser(stage, listener)
  const topics = []
  for (const _ of mechanisms) topics.push(await stage.topic('logins'))
  await Promise.all(topics.map((topic, at) => staysLoggedIn(listener, mechanisms[at]!, topic)))
}

/** Java's login shows that the credentials are those that Kafka's own tools would have stored. */
async function addScramUser(stage: Stage, { port, caFile, user, password }: LoginListener): Promise<void> {
  await setScramPassword(stage.broker.port, user, password)
  for (const bits of [256, 512] as const) {
    const security = { ca: caFile, mechanism: `SCRAM-SHA-${bits}`, user, password } as const
    const foreign = await stage.elsewhere(`127.0.0.1:${port}`, security, java)
    await eventually(waitMs, "Java's login", () => foreign.ask('login', { security }).catch(() => null))
  }
}

async function staysLoggedIn(listener: LoginListener, mechanism: (typeof mechanisms)[number], name: string) {
  const { port, caFile, user, password, sessionMs } = listener
  const seen = { connections: 0, assignments: 0, errors: [] as string[] }
  const countConnection: typeof checkServerIdentity = (host, certificate) => {
    seen.connections++
    return checkServerIdentity(host, certificate)
  }
  const tls = { ca: await readFile(caFile), checkServerIdentity: countConnection }
  const open = (password: string) =>
    connect(`127.0.0.1:${port}`, { tls, mechanism, user, password, onError: error => seen.errors.push(`${error}`) })

  await using intruder = open(password.normalize('NFKC'))
  const refusal = await intruder
    .topic(name)
    .produce({ value: 0 })
    .catch((error: unknown) => error)
  same(
    `the error of a wrong password with ${mechanism}`,
    refusal instanceof KafkaError && refusal.brokerError,
    'SASL_AUTHENTICATION_FAILED',
  )

  await using kafka = open(password)
  const topic = kafka.topic<number>(name)
  const sent: number[] = []
  const received: (number | null)[] = []
  topic.consume(({ value }) => received.push(value), { group: unique('logins'), onAssigned: () => seen.assignments++ })
  const exchange = async () => {
    await topic.produce({ value: sent.length })
    sent.push(sent.length)
    await eventually(waitMs, `a record with ${mechanism}`, () => received.length >= sent.length)
  }
  await exchange()
  const before = { ...seen, errors: [...seen.errors] }
  for (const untilMs = performance.now() + sessions * sessionMs; performance.now() < untilMs; await sleep(100))
    await exchange()
  // Kafka closes a connection whose session has expired when its next request comes.
  await sleep(1.5 * sessionMs)
  await exchange()
  same(`what is received with ${mechanism}`, received, sent)
  same(`the history of the client with ${mechanism}`, seen, before)
}
