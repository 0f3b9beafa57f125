/** The nodes that are up, including the storage nodes that Metadata leaves out. */

import { listNodesApi } from '../../broker/internal/messages.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { withBroker } from './broker-connection.ts'

/**
 * Returns null if no broker lists the nodes: it is Apache Kafka, or an ACL is missing. The caller
 * must then use Metadata.
 */
export async function allNodes(addresses: readonly Address[]): Promise<Body<typeof listNodesApi.response> | null> {
  for (const address of addresses) {
    const told = await withBroker(address, broker => broker.ask(listNodesApi, 0, {})).catch(() => null)
    if (told?.errorCode === 0) return told
  }
  return null
}
