/**
 * The other nodes and their addresses, as this node last knew them (docs/formats/identity.md). From feature level 10 on
 * they follow the metadata. They are kept in a separate file because a starting node needs them before it has applied
 * any metadata, and the nodes in its settings may be long gone.
 */
import { isDiskFull } from '../../base/errors.ts'
import type { DiskId, NodeId } from '../../base/ids.ts'
import { hasLeft } from '../../cluster/departures.ts'
import type { NodeIdentity } from '../../cluster/identity.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import { diskId, peerAddress } from '../../cluster/state/record-schemas.ts'
import type { Disk } from '../../io/disk.ts'
import { loadWhole, saveWhole } from '../../log/disk/whole-file.ts'
import { array, message } from '../../wire/messages/schema.ts'
import { onDisk } from '../../wire/on-disk.ts'
import type { PeerAddress } from '../../wire/peer-join.ts'
import type { Node } from '../node.ts'

const path = 'peers'
const peersSchema = message({
  name: 'Peers',
  ...onDisk,
  versions: [0, 0],
  /** `joiningAs` is the disk id with which a node without an identity requests a node id. */
  body: { joiningAs: diskId, nodes: array(peerAddress) },
})

export const loadPeersFile = (disk: Disk) => loadWhole(disk, path, peersSchema)

/** Returns null if the node has never learned of nodes beyond those in its settings. */
export async function loadKnownNodes(disk: Disk, identity: NodeIdentity): Promise<readonly PeerAddress[] | null> {
  const saved = await loadPeersFile(disk)
  // Ignore a peers file left by an abandoned join, after which this data directory founded its own cluster.
  return saved !== null && [noDisk, identity.diskId].includes(saved.joiningAs) ? saved.nodes : null
}

export function savePeersFile(disk: Disk, nodes: readonly PeerAddress[], joiningAs: DiskId = noDisk): Promise<void> {
  return saveWhole(disk, path, peersSchema, { joiningAs, nodes })
}

export interface PeerAddressTrackerDeps {
  readonly disk: Disk
  /** This node's address, from its settings. */
  readonly self: PeerAddress
  /** The other nodes listed in `--peers`. */
  readonly founders: readonly PeerAddress[]
  /** The other nodes at startup: those in the peers file, or else those in `--peers`. */
  readonly atStart: readonly PeerAddress[]
  readonly onChange: (others: readonly PeerAddress[]) => void
  readonly onFailure: (error: unknown) => void
}

type Member = Pick<Node, 'metadata' | 'peer' | 'awaitsNewGeneration' | 'request'>

const publishMs = 10_000

export class PeerAddressTracker {
  readonly #deps: PeerAddressTrackerDeps
  #others: readonly PeerAddress[]
  /** The metadata from which `#others` was last derived; null before the first `follow`. */
  #seen: readonly unknown[] | null = null
  #isUnsaved = false
  #saving: Promise<void> | null = null
  #isPublishing = false

  constructor(deps: PeerAddressTrackerDeps) {
    this.#deps = deps
    this.#others = deps.atStart
  }

  /** All nodes, including this one. */
  get all(): readonly PeerAddress[] {
    return [this.#deps.self, ...this.#others]
  }

  /** Call whenever the metadata has changed. */
  follow(node: Member): void {
    const { metadata, peer } = node
    // Ignore metadata from before this start: it may be older than the peers file, and a backup's metadata has the
    // addresses of the original cluster.
    const isCurrent = metadata.nodes.get(peer.nodeId)?.incarnation === peer.incarnation && !node.awaitsNewGeneration
    if (!isCurrent) return
    this.#publish(node)
    const isFirst = this.#seen === null
    const others = this.#hasNews(metadata) ? this.#othersIn(metadata) : null
    if (others !== null && (isFirst || !areEqual(others, this.#others))) {
      this.#isUnsaved = true
      this.#others = others
      this.#deps.onChange(others)
    }
    if (this.#isUnsaved) this.#saving ??= this.#save()
  }

  /** Resolves when no write of the peers file is in progress. */
  async settled(): Promise<void> {
    await this.#saving
  }

  /** A cheap check for changes to the nodes, because nearly all metadata changes concern only partitions. */
  #hasNews({ nodes, removedNodes, peers }: Metadata): boolean {
    const before = this.#seen
    this.#seen = [nodes.size, removedNodes.size, ...peers.values()]
    return before?.length !== this.#seen.length || this.#seen.some((part, i) => part !== before[i])
  }

  #othersIn(metadata: Metadata): PeerAddress[] {
    const { self, founders } = this.#deps
    const before = new Map([...founders, ...this.#others].map(other => [other.nodeId, other]))
    const expected = founders.map(({ nodeId }) => nodeId).filter(nodeId => !hasLeft(metadata, nodeId))
    const nodeIds = new Set<NodeId>([...expected, ...metadata.nodes.keys()])
    nodeIds.delete(self.nodeId)
    return [...nodeIds].flatMap(nodeId => {
      const { host = '', port = 0 } = metadata.peers.get(nodeId) ?? {}
      return host === '' ? (before.get(nodeId) ?? []) : { nodeId, host, port }
    })
  }

  #publish(node: Member): void {
    const { nodeId, host, port } = this.#deps.self
    const recorded = node.metadata.peers.get(nodeId)
    if (this.#isPublishing || (recorded?.host === host && recorded.port === port)) return
    this.#isPublishing = true
    const { incarnation } = node.peer
    node.request({ do: 'setPeerAddress', nodeId, incarnation, host, port }, publishMs, result => {
      this.#isPublishing = false
      // After any other outcome, the next metadata change repeats the request if necessary.
      if (result === 'TIMED_OUT') this.follow(node)
    })
  }

  async #save(): Promise<void> {
    try {
      while (this.#isUnsaved) {
        this.#isUnsaved = false
        await savePeersFile(this.#deps.disk, this.#others)
      }
    } catch (error) {
      this.#isUnsaved = true
      // A full disk is not fatal: the old file is still there, and the next metadata change retries.
      if (!isDiskFull(error)) this.#deps.onFailure(error)
    }
    this.#saving = null
  }
}

function areEqual(a: readonly PeerAddress[], b: readonly PeerAddress[]): boolean {
  const isAt = ({ nodeId, host, port }: PeerAddress, i: number) =>
    b[i]?.nodeId === nodeId && b[i].host === host && b[i].port === port
  return a.length === b.length && a.every(isAt)
}
