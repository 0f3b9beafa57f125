/**
 * Asks the nodes behind `--peer-service` whether a cluster exists, before this node founds one. A cluster that has grown
 * has nodes that `--peers` does not name, and a cached DNS answer can keep them from reaching this node.
 */
import { lookup } from 'node:dns/promises'
import { networkInterfaces } from 'node:os'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import type { PeerNetwork } from './network.ts'
import { refusalText } from './refusal-text.ts'

export interface ServiceSurvey {
  readonly nodes: readonly NodeFacts[]
  /** Why there may be further nodes. Null if all have responded. */
  readonly doubt: string | null
}

export type ResolveService = (host: string) => Promise<{ readonly host: string; readonly isOwn: boolean }[]>

export async function surveyService(
  peers: PeerNetwork,
  service: Address,
  resolve: ResolveService = resolveService,
): Promise<ServiceSurvey> {
  const found = await resolve(service.host).catch(() => [])
  const ask = async ({ host }: { readonly host: string }): Promise<NodeFacts | string> => {
    const address = { host, port: service.port, isOfAnyNode: true }
    const where = addressText(address)
    const greeting = await peers.greetAt(address, 'ask')
    if (greeting.is === 'refused') return refusalText({ ...greeting, self: peers.facts, where, dialer: 'self' })
    if (greeting.is === 'failed')
      return `${where} (--peer-service) must respond before a new cluster can be formed: ${greeting.error.message}`
    greeting.stream.destroy()
    return greeting.agreement.peer
  }
  const responses = await Promise.all(found.filter(({ isOwn }) => !isOwn).map(ask))
  // A DNS response that lacks this node is stale, and may lack other nodes too.
  const stale = found.some(({ isOwn }) => isOwn)
    ? null
    : `${service.host} (--peer-service) must resolve to this node too before a new cluster can be formed`
  return {
    nodes: responses.filter(response => typeof response !== 'string'),
    doubt: stale ?? responses.filter(response => typeof response === 'string').sort()[0] ?? null,
  }
}

const resolveService: ResolveService = async host => {
  const own = Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address))
  return (await lookup(host, { all: true })).map(({ address }) => ({ host: address, isOwn: own.includes(address) }))
}
