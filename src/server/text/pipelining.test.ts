/** A client that sends many commands at once, to a node that does not have the cursor of `GET`. */
import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { pino } from 'pino'
import { offset } from '../../base/ids.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import { passing, ScriptedBrokers } from '../../broker/testing/scripted-brokers.ts'
import type { Engine } from '../../engine/engine.ts'
import type { Authenticator } from '../../security/authentication.ts'
import { AuthenticationLog } from '../logging/authentication-log.ts'
import { defaultLimits } from '../net/connection-limits.ts'
import { TextCommandRunner } from './command-runner.ts'
import { textService } from './connection.ts'
import { TextServer } from './server.ts'

async function scene(values: readonly (string | Buffer)[]) {
  const all = await ScriptedBrokers.open(3, { 'offsets.topic.num.partitions': '1' })
  const { clock } = all
  const gateway = all.node(1).broker.gateway('User:a')
  await passing(all, gateway.registerTopic('t'))
  for (const value of values) await passing(all, gateway.produce('t', 0, [{ value: Buffer.from(value) }]))
  await passing(all, gateway.commit('first', 't', 0, offset(0)))
  const home = all.cluster.partition('__consumer_offsets', 0).leader as number
  const { broker, storage } = all.node((home % 3) + 1)
  const log = pino({ enabled: false })
  const server = await TextServer.open({
    host: '127.0.0.1',
    port: 0,
    opensLater: false,
    behind: () => ({ broker, engine: { nodeId: storage.nodeId, clusterId: 'c' } as Engine }),
    authenticator: { mechanisms: null } as Authenticator,
    tls: null,
    limits: { ...defaultLimits, frameBytesMin: 0, frameBytesMax: 1000 },
    requestBudgetBytesMax: 1 << 20,
    connectionsMax: 10,
    connectionsPerAddressMax: 10,
    arrivalsPerSecondMax: 1000,
    clock,
    log,
    authenticationLog: new AuthenticationLog(log, clock),
    onFault: error => assert.fail(String(error)),
  })
  return {
    callsToHome: () => all.called.get(home) ?? 0,
    /** Sends the commands in one write, on a connection of their own. */
    async say(commands: readonly string[]): Promise<string[]> {
      const socket = connect(server.port, '127.0.0.1').end(`${commands.join('\n')}\n`)
      const replies = socket.setEncoding('utf8').toArray()
      return (await passing(all, replies)).join('').trimEnd().split('\n')
    },
    [Symbol.asyncDispose]: () => passing(all, server.close(0)),
  }
}

const times = (count: number, text: string) => Array.from({ length: count }, () => text)

test('pipelined GETs share their round trips, keep their order, and take no record that was not asked for', async () => {
  const values = Array.from({ length: 310 }, (_, i) => String(i))
  const replies = values.map(value => `OK ${value}`)
  await using one = await scene(values)
  const before = one.callsToHome()
  assert.deepEqual(await one.say(times(300, 'GET t')), replies.slice(0, 300))
  assert.ok(one.callsToHome() - before <= 30, `${one.callsToHome() - before} round trips`)
  assert.deepEqual(await one.say(times(100, 'GET t')), [...replies.slice(300), ...times(90, 'EMPTY')])
  assert.ok(one.callsToHome() - before <= 40, `${one.callsToHome() - before} round trips`)
})

test('pipelined GETs get the replies that they would get one by one, also between other commands', async () => {
  await using one = await scene(['a', 'b', 'c', Buffer.of(0xff), 'd', 'e'])
  const noText = 'ERR value is not text'
  const script = [
    ...['OK a', 'OK b', 'OK c', noText, noText].map(reply => ['GET t', reply]),
    ['GET t others', 'OK a'],
    ['SKIP t', 'OK'],
    ...['OK d', 'OK e', 'EMPTY', 'EMPTY'].map(reply => ['GET t', reply]),
    ['PUT t f', 'OK'],
    ...['OK f', 'EMPTY'].map(reply => ['GET t', reply]),
  ] as [command: string, reply: string][]
  assert.deepEqual(
    await one.say(script.map(([command]) => command)),
    script.map(([, reply]) => reply),
  )
})

test('pipelined GETs take no further large record until the client has read the last', async () => {
  const runner = new TextCommandRunner()
  let taken = 0
  const take = async () => ({ text: `OK ${++taken}`.padEnd(500_000), settled: () => {} })
  const replies = times(3, 'GET t').map(text => runner.run({ text }, take))
  for (const [i, reply] of replies.entries()) {
    const { settled } = await reply
    await setImmediate()
    assert.equal(taken, i + 1)
    settled?.(true)
  }
})

test('pipelined ACCEPTs and waiting TAKEs overlap, and any other command waits for all before it', async () => {
  const runner = new TextCommandRunner()
  const running = new Map<string, () => void>()
  const steps = [
    ['PUT t a', 'PUT t b'],
    ['ACCEPT t g 1', 'TAKE t g 1000', 'ACCEPT t g 2'],
    ['TAKE t g 2000'],
    ['RELEASE t g 3'],
    ['TAKE t g 3000', 'ACCEPT t g 4'],
    ['TAKE t 1000'],
    ['ACCEPT t g 5'],
    ['TAKE t g 1'],
    ['PUT t c'],
    ['ACCEPT t g 6'],
  ]
  for (const text of steps.flat())
    void runner.run({ text }, () => new Promise(resolve => running.set(text, () => resolve({ text: 'OK' }))))
  for (const step of steps) {
    await setImmediate()
    assert.deepEqual([...running.keys()], step)
    for (const finish of running.values()) finish()
    running.clear()
  }
})

test('pipelined TAKEs and ACCEPTs finish each job once', async () => {
  await using one = await scene(['a', 'b', 'c'])
  const taken = await one.say(times(3, 'TAKE t workers 5000'))
  assert.deepEqual(
    taken.map(reply => reply.split(' ')[3]),
    ['a', 'b', 'c'],
  )
  const accepts = taken.map(reply => `ACCEPT t workers ${reply.split(' ')[1]}`)
  const replies = await one.say([...accepts, ...accepts, 'TAKE t workers'])
  assert.deepEqual(replies, [...times(3, 'OK'), ...times(3, 'ERR lock lost'), 'EMPTY'])
})

test('a TAKE that is still queued when its connection closes does not wait for a job', async () => {
  let isGone = false
  const service = textService(() => ({
    async run(_content, watch) {
      watch(() => (isGone = true))()
      return { text: 'EMPTY' }
    },
  }))
  const closed = { isOpen: false, signal: AbortSignal.abort() } as unknown as ConnectionContext
  await service.respond({ mode: 'lines', length: 0, content: { text: 'TAKE t g 5000' } }, closed)
  assert.ok(isGone)
})
