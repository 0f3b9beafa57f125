/** Sends one of tidelog's own requests to the first broker that responds. */
import { exitCodes } from '../../base/errors.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { addressText } from '../../platform/sockets/address.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { type BrokerConnection as Broker, withBroker } from '../client/broker-connection.ts'
import { parseBrokers } from '../client/brokers.ts'
import { withWantedNode } from '../client/one-address.ts'
import { unreachable } from '../client/unreachable.ts'
import { CliError } from '../terminal/failure.ts'

interface RequestTarget {
  readonly brokers: string
  readonly waitMs: number
  /** The request goes to this node only if no other node is known. */
  readonly avoid?: number
}

/** The broker did not respond. It may still have carried out the request. */
export class NoResponseError extends CliError {
  constructor() {
    super(exitCodes.runtime, 'the broker did not respond: it is not tidelog, is an older release, or has stopped')
  }
}

export async function sendToAnyBroker<A extends Api>(
  { brokers, waitMs, avoid }: RequestTarget,
  api: A,
  body: Draft<A['request']>,
): Promise<Body<A['response']>> {
  const failures: CliError[] = []
  const metadataAt = (address: Parameters<typeof withBroker>[0]) =>
    withBroker(address, broker => broker.ask(apis.metadata, 1, { topics: [] }))
  for (const address of parseBrokers(brokers)) {
    const known = await metadataAt(address).catch(error => void failures.push(unreachable([address], error)))
    if (known === undefined) continue
    const ask = (broker: Broker) => broker.ask(api, 0, body)
    if (avoid !== undefined && known.brokers.length === 1 && known.brokers[0]?.nodeId === sharedBrokerId) {
      for (const at of [address, known.brokers[0]]) {
        const isReached = at === address || (await metadataAt(at).catch(() => null)) !== null
        const response =
          isReached && (await withWantedNode(at, nodeId => nodeId !== avoid, ask, waitMs).catch(noResponse))
        if (response) return response
      }
      const fact = `${addressText(address)} leads only to node ${avoid} itself`
      throw new CliError(exitCodes.runtime, `${fact}; give another node’s own address with --brokers HOST:PORT`)
    }
    const other = avoid === undefined ? undefined : known.brokers.find(({ nodeId }) => nodeId !== avoid)
    const isReached = other !== undefined && (await metadataAt(other).catch(() => null)) !== null
    return withBroker(isReached ? other : address, ask, waitMs).catch(noResponse)
  }
  const denied = failures.find(({ exitCode }) => exitCode === exitCodes.denied)
  throw denied ?? new CliError(exitCodes.unreachable, failures.map(({ message }) => message).join('; '))
}

function noResponse(): never {
  throw new NoResponseError()
}
