/** Asks a broker what Kafka's responses do not say about users and ACLs. */
import { describePrincipalsApi } from '../../services/principals/messages.ts'
import { withBroker } from './broker-connection.ts'
import type { ClusterConnection } from './connection.ts'

/** Null if no broker responds. Apache Kafka closes the connection on this request. */
export async function describePrincipals({ addresses }: ClusterConnection, firstUser = '') {
  for (const address of addresses) {
    const told = await withBroker(address, broker => broker.ask(describePrincipalsApi, 0, { firstUser })).catch(
      () => null,
    )
    if (told?.errorCode === 0) return told
  }
  return null
}
