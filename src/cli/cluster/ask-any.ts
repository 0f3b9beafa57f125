/** Sends one of tidelog's own requests to the first broker that responds at all. */
import { exitCodes } from '../../base/errors.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { withBroker } from '../client/broker-ask.ts'
import { parseBrokers } from '../client/brokers.ts'
import { unreachable } from '../client/unreachable.ts'
import { CliError } from '../terminal/failure.ts'

interface Asking {
  readonly brokers: string
  readonly waitMs: number
  /** A node that is asked only if no other is known. */
  readonly avoid?: number
}

/** The request may have been carried out. */
export class NoResponse extends CliError {
  constructor() {
    super(exitCodes.runtime, 'the broker did not respond: it is not tidelog, is an older release, or has stopped')
  }
}

export async function askAny<A extends Api>(
  { brokers, waitMs, avoid }: Asking,
  api: A,
  body: Draft<A['request']>,
): Promise<Body<A['response']>> {
  const failures: CliError[] = []
  const metadataAt = (address: Parameters<typeof withBroker>[0]) =>
    withBroker(address, broker => broker.ask(apis.metadata, 1, { topics: [] }))
  for (const address of parseBrokers(brokers)) {
    const known = await metadataAt(address).catch(error => void failures.push(unreachable([address], error)))
    if (known === undefined) continue
    const other = avoid === undefined ? undefined : known.brokers.find(({ nodeId }) => nodeId !== avoid)
    const isReached = other !== undefined && (await metadataAt(other).catch(() => null)) !== null
    return withBroker(isReached ? other : address, broker => broker.ask(api, 0, body), waitMs).catch(() => {
      throw new NoResponse()
    })
  }
  const denied = failures.find(({ exitCode }) => exitCode === exitCodes.denied)
  throw denied ?? new CliError(exitCodes.unreachable, failures.map(({ message }) => message).join('; '))
}
