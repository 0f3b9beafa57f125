/** Single records that arrive together over HTTP, the text protocol or a WebSocket. */
import assert from 'node:assert/strict'
import { on, once } from 'node:events'
import { connect } from 'node:net'
import { test } from 'node:test'
import { startBroker } from '../index.ts'

async function scene() {
  const broker = await startBroker({ http: true, text: true })
  await broker.createTopic('t', { configs: { 'tidelog.share.delay.enable': 'true', 'max.message.bytes': '20000' } })
  const partition = broker.engine.topicByName('t')!.partitions[0]!
  const { append } = partition
  let batches = 0
  partition.append = (...given) => {
    batches++
    return append.apply(partition, given)
  }
  return {
    broker,
    batches: () => batches,
    async values() {
      const values: string[] = []
      for await (const { value } of broker.read('t')) values.push(String(value))
      return values
    },
    [Symbol.asyncDispose]: () => broker.close(),
  }
}

const socketTo = (address: string | null) => connect(Number(address?.split(':')[1]), '127.0.0.1').setEncoding('utf8')
const numbers = (count: number) => Array.from({ length: count }, (_, at) => String(at))

test('pipelined PUTs and LATERs share batches in their order, and a refused one fails alone', async () => {
  await using one = await scene()
  const commands = numbers(500).map((value, at) => (at % 7 === 0 ? `LATER t 1 ${value}` : `PUT t ${value}`))
  const lines = commands.toSpliced(100, 0, `PUT t ${'x'.repeat(20_001)}`).join('\n')
  const replies = (await socketTo(one.broker.text).end(`${lines}\n`).toArray()).join('').trimEnd().split('\n')
  assert.match(replies.splice(100, 1).join(), /^ERR /)
  assert.deepEqual(replies, Array(500).fill('OK'))
  assert.deepEqual(await one.values(), numbers(500))
  assert.ok(one.batches() <= 100, `${one.batches()} batches`)
})

test('HTTP requests that arrive together share batches, and each gets the offset of its own record', async () => {
  await using one = await scene()
  const sockets = numbers(50).map(() => socketTo(one.broker.http))
  const send = (value: string, at: number) => {
    const body = JSON.stringify({ records: [{ value }] })
    const head = `Host: ${one.broker.http}\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`
    sockets[at]!.write(`POST /api/v1/topics/t/records HTTP/1.1\r\n${head}\r\n\r\n${body}`)
    return once(sockets[at]!, 'data').then(([text]) => Number(/"offset":(\d+)/.exec(text)?.[1]))
  }
  // Connections are accepted one by one.
  await Promise.all(sockets.map((_, at) => send('first', at)))
  const before = one.batches()
  const offsets = await Promise.all(numbers(50).map(send))
  for (const socket of sockets) socket.destroy()
  const values = await one.values()
  assert.deepEqual(
    offsets.map(offset => values[offset]),
    numbers(50),
  )
  assert.ok(one.batches() - before <= 10, `${one.batches() - before} batches`)
})

test('a WebSocket gets its replies in the order of its commands, also if a later one ends first', async () => {
  await using one = await scene()
  const socket = new WebSocket(`ws://${one.broker.http}/text`)
  await once(socket, 'open')
  for (const command of ['PUT t a', 'PUT missing b', 'PUT t c']) socket.send(command)
  const replies: string[] = []
  for await (const [{ data }] of on(socket, 'message')) if (replies.push(data) === 3) break
  socket.close()
  assert.deepEqual(replies, ['OK', 'ERR unknown topic missing', 'OK'])
})
