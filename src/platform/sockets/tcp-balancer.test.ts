import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { text } from 'node:stream/consumers'
import { it } from 'node:test'
import { TcpBalancer } from './tcp-balancer.ts'

const host = '127.0.0.1'

/** Sends its name, and then echoes. */
async function nodeNamed(name: string) {
  const server = createServer({ allowHalfOpen: true }, socket => {
    socket.write(name)
    socket.on('error', () => {}).pipe(socket)
  })
  await once(server.listen(0, host), 'listening')
  return Object.assign(server, { at: { host, port: (server.address() as AddressInfo).port } })
}

const ask = (port: number, request = '') => text(connect(port, host).end(request))

it('a TCP balancer picks nodes round-robin, skips those that refuse, and disconnects the client if all do', async () => {
  await using balancer = await TcpBalancer.open({ host, port: 0, portOption: 'port' })
  assert.equal(await ask(balancer.port), '')
  const a = await nodeNamed('a')
  const b = await nodeNamed('b')
  balancer.targets = () => [a.at, b.at]
  const large = 'x'.repeat(4 << 20)
  assert.deepEqual([await ask(balancer.port, '?'), await ask(balancer.port, large)], ['b?', `a${large}`])
  await once(a.close(), 'close')
  assert.deepEqual([await ask(balancer.port), await ask(balancer.port)], ['b', 'b'])
  await once(b.close(), 'close')
  assert.equal(await ask(balancer.port), '')
})

it('closing a TCP balancer closes its connections on both sides', async () => {
  await using node = await nodeNamed('a')
  const balancer = await TcpBalancer.open({ host, port: 0, portOption: 'port' })
  balancer.targets = () => [node.at]
  const client = connect(balancer.port, host)
  await once(client, 'data')
  await Promise.all([balancer[Symbol.asyncDispose](), once(client, 'close')])
})
