/** Verifies this node's replicas against their checksums, for the scrubber and after a failed read. */
import type { SegmentId } from '../../base/ids.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import { pieceBytes } from '../../log/disk/background-throttle.ts'
import { verifyReplica } from '../../log/repair/verify-replica.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { IntegrityDeps } from './deps.ts'

/** Thrown if the replica was deleted or replaced during a verification or repair. */
export class ReplicaGone extends Error {}

export class ReplicaVerifier {
  readonly #deps: IntegrityDeps
  readonly #lifetime: ServiceLifetime
  /**
   * A pool of page-aligned buffers, which are costly to allocate. It grows to the highest number of concurrent
   * verifications.
   */
  readonly #idlePages: Buffer[] = []

  constructor(deps: IntegrityDeps, lifetime: ServiceLifetime) {
    this.#deps = deps
    this.#lifetime = lifetime
  }

  /** Throws if the node is stopping, or if the replica has been deleted or replaced. */
  check(replica: SegmentReplica): void {
    this.#lifetime.check()
    if (this.#deps.replicas.find(replica.id)?.replica !== replica) throw new ReplicaGone()
  }

  /**
   * Returns a description of the replica's corruption, or null. The replica is not pinned meanwhile, so that a slow
   * scrub delays no deletion. Errors in files that are being deleted are ignored.
   */
  async verify(id: SegmentId, pace?: (bytes: number) => Promise<void>): Promise<string | null> {
    const { replicas, compute, node } = this.#deps
    const stored = replicas.find(id)
    if (stored === undefined) throw new ReplicaGone()
    const { log, replica } = stored
    const segment = node().partitions.segmentRecord(log, id)
    const checksum = segment?.end === replica.end ? segment.checksum : 0
    const pages =
      replica.bytes < pieceBytes ? null : (this.#idlePages.pop() ?? compute.sharedPages?.(pieceBytes) ?? null)
    const memory = pages ?? Buffer.allocUnsafeSlow(Math.min(Math.max(replica.bytes, 4096), pieceBytes))
    const afterPiece = async (bytes: number) => {
      await pace?.(bytes)
      this.check(replica)
    }
    try {
      const why = await verifyReplica(log, replica, { memory, isAligned: pages !== null, checksum, afterPiece })
      this.check(replica)
      return why
    } finally {
      if (pages !== null) this.#idlePages.push(pages)
    }
  }
}
