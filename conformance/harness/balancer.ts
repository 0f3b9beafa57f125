/** A TCP load balancer that gives each connection to a random node, so that no client can count on reaching the same node twice. */
import { randomInt } from 'node:crypto'
import { TcpBalancer } from '../../src/platform/sockets/tcp-balancer.ts'

const host = '127.0.0.1'

export async function startBalancer(port: number, nodePorts: readonly number[]): Promise<AsyncDisposable> {
  const balancer = await TcpBalancer.open({ host, port, portOption: 'one-address' })
  const nodes = nodePorts.map(nodePort => ({ host, port: nodePort }))
  balancer.targets = () => {
    const first = randomInt(nodes.length)
    return [...nodes.slice(first), ...nodes.slice(0, first)]
  }
  return balancer
}
