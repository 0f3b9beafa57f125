/**
 * The network side of adding a node with `--join`, for both the joining node and the node that admits it. The decisions
 * are in `node/joining/`.
 */
import { TidelogError } from '../../base/errors.ts'
import type { DiskId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import { type Admitter, admit, runningNode } from '../../node/joining/admission.ts'
import type { ContactResponse } from '../../node/joining/join.ts'
import { type Address, addressText, isLoopback } from '../../platform/sockets/address.ts'
import { anyNode, type JoinResponse, readJoinResponse, writeJoinResponse } from '../../wire/peer-join.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import type { Logger } from '../logging/log.ts'
import { otherCluster } from './contacts.ts'
import { factsOf, type HandshakeResult } from './handshake.ts'
import type { PeerNetwork } from './network.ts'
import { refusalText } from './refusal-text.ts'
import type { PeerStream } from './stream.ts'
import type { Joiner } from './types.ts'

type Greeting = HandshakeResult & { readonly mayBeSelf: boolean }
type Failed = Exclude<Greeting, { readonly is: 'agreed' }>

/**
 * The timeout of a join request. It allows for the admitting node to connect back to the joining node and to commit two
 * metadata changes.
 */
const responseMsMax = 45_000
const dialBackMs = 10_000
/** The most joins that one node handles at a time. Further nodes are told to wait. */
const joinsMax = 32

/** Requests admission to the cluster and a node id from the node at a `--join` address. */
export async function askToJoin(peers: PeerNetwork, contact: Address, clock: Clock): Promise<ContactResponse> {
  const greeting = await greetContact(peers, contact, 'join')
  if (greeting.is !== 'agreed') return whyNotHeard(peers, contact, greeting)
  const response = await responseOn(greeting.stream, clock)
  return response ?? { is: 'wait', why: `${addressText(contact)} (--join) closed the connection before it responded` }
}

/**
 * Checks which cluster the node at a `--join` address belongs to. Used when this node has an identity but knows no
 * other node, so its data directory may come from a standalone broker or another cluster.
 */
export async function askForCluster(peers: PeerNetwork, contact: Address): Promise<ContactResponse> {
  const greeting = await greetContact(peers, contact, 'ask')
  if (greeting.is === 'agreed') greeting.stream.destroy()
  const self = peers.facts
  const found = factsOf(greeting)
  if (found?.clusterId != null && found.clusterId !== self.clusterId)
    return { is: 'refused', why: otherCluster(found, contact) }
  if (greeting.is !== 'agreed') return whyNotHeard(peers, contact, greeting)
  const { peer } = greeting.agreement
  if (peer.clusterId === null) return { is: 'silent', why: `${addressText(contact)} (--join) has no cluster yet` }
  const nodes = [{ nodeId: peer.nodeId, ...(peer.address ?? contact) }]
  return { is: 'admitted', clusterId: peer.clusterId, nodeId: self.nodeId, nodes }
}

/**
 * A clone of this machine can say all that this node says about itself. But only a handshake with this node itself also
 * arrives at its own port.
 */
async function greetContact(peers: PeerNetwork, contact: Address, channel: 'join' | 'ask'): Promise<Greeting> {
  const before = peers.ownDiskHandshakes
  const greeting = await peers.greetAt(contact, channel)
  return { ...greeting, mayBeSelf: peers.ownDiskHandshakes > before }
}

function whyNotHeard({ facts: self }: PeerNetwork, contact: Address, greeting: Failed): ContactResponse {
  const where = addressText(contact)
  if (greeting.is === 'failed') {
    const { error } = greeting
    const hint = error instanceof ProtocolError || /closed|ECONNRESET|TLS|SSL/.test(error.message)
    const advice = hint ? '; it must be an inter-node port, and both nodes or neither must use TLS' : ''
    return { is: 'silent', why: `${where} (--join) does not respond: ${error.message}${advice}` }
  }
  const { why, peer } = greeting
  if (peer?.diskId === self.diskId) {
    if (greeting.mayBeSelf) return { is: 'silent', why: `${where} (--join) is this node itself` }
    const fact = `its data directory has the same identity as that of the node at ${where} (--join), so one is a copy of the other`
    return { is: 'refused', why: `${fact}; to add this node, give it a new --data-dir and keep the old one` }
  }
  if (why === 'not ready' && peer?.clusterId != null) return { is: 'wait', why: `${where} (--join) is not ready yet` }
  if (why === 'not ready' || (why === 'id in use' && peer?.clusterId === null)) {
    return { is: 'silent', why: `${where} (--join) has no cluster yet` }
  }
  if (why === 'id in use') return runningNode(self.nodeId)
  return { is: 'refused', why: refusalText({ ...greeting, self, where, dialer: 'self' }) }
}

/** Reads the response to a join request. Resolves to null on a timeout or a closed connection. */
function responseOn(stream: PeerStream, clock: Clock): Promise<JoinResponse | null> {
  const { promise, resolve } = Promise.withResolvers<JoinResponse | null>()
  const timer = clock.setTimer(responseMsMax, () => resolve(null))
  stream.handOver({ onFrame: frame => resolve(readJoinResponse(frame)), onClose: () => resolve(null) })
  if (stream.isOpen) stream.resume()
  else resolve(null)
  return promise.finally(() => {
    timer.cancel()
    stream.destroy()
  })
}

/** Starts accepting join requests on this node. */
export function admitJoiners(peers: PeerNetwork, admitter: Admitter, log: Logger): void {
  let underWay = 0
  const respond = async (joiner: Joiner): Promise<JoinResponse> => {
    const { diskId, nodeId: wanted, address } = joiner.peer
    if (diskId === null) throw new TidelogError('REFUSED', 'a joining node named no disk')
    if (underWay > joinsMax) return { is: 'wait', why: 'many nodes are joining at once' }
    return admit(admitter, { diskId, wanted, address, dialBack: () => dialBack(peers, admitter, joiner, diskId) })
  }
  peers.onJoin = joiner => {
    const { stream, peer } = joiner
    const fields = { component: 'peers', address: peer.address === null ? null : addressText(peer.address) }
    underWay++
    respond(joiner)
      .then(response => {
        if (response.is === 'admitted') log.info({ ...fields, node: response.nodeId }, 'admitted a node to the cluster')
        if (response.is === 'refused') log.warn(fields, `refused a node that wants to join: ${response.why}`)
        stream.send(writeJoinResponse(response))
      })
      .catch(error => log.error({ ...fields, err: error }, 'a request to join failed'))
      .finally(() => {
        underWay--
        stream.end()
      })
  }
}

async function dialBack(
  peers: PeerNetwork,
  { known }: Admitter,
  joiner: Joiner,
  diskId: DiskId,
): Promise<string | null> {
  const { address } = joiner.peer
  if (address === null) return 'it names no address for other nodes'
  const whyNot = (why: string) =>
    `node ${peers.facts.nodeId} cannot reach it at ${addressText(address)}: ${why}; set --peer-advertise to an address that the other nodes reach`
  if (!joiner.isVouchedFor) return whyNot(`its certificate does not name ${address.host}`)
  if (isLoopback(address.host) && known().some(({ host }) => !isLoopback(host))) {
    return whyNot('that address works on one machine only')
  }
  const greeting = await peers.greetAt(address, 'ask', anyNode, dialBackMs)
  if (greeting.is === 'failed') return whyNot(greeting.error.message)
  if (greeting.is === 'agreed') greeting.stream.destroy()
  return greeting.is === 'agreed' && greeting.agreement.peer.diskId === diskId
    ? null
    : whyNot('another process is there')
}
