/**
 * A node's identity file (docs/formats/identity.md), written to the data directory at the first start.
 *
 * The incarnation counts the node's starts. `attempted` is stored before the node registers with a new incarnation, and
 * `confirmed` afterwards. A crash between the two therefore does not lock the node out, while an old copy of the
 * directory is still recognized.
 */
import { TidelogError } from '../base/errors.ts'
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import type { Disk } from '../io/disk.ts'
import type { Random } from '../io/random.ts'
import { decodeWhole, encodeWhole, readWholeFile, replaceFile, syncFile } from '../log/disk/whole-file.ts'
import { type Body, bool, int64, message, tagged, uuid } from '../wire/messages/schema.ts'
import { onDisk } from '../wire/on-disk.ts'
import { diskId, nodeId } from './state/record-schemas.ts'

/** A value of `newLife`: no new cluster generation is pending. */
export const goesOn = -1
/** A value of `newLife`: a new cluster generation is pending, and no era has been claimed for it. */
export const sameEra = 0
/** A value of `segmentIdBefore`: not recorded yet. */
const unknownId = -1

/** A value of `journalDiskId`: the same as `diskId`. */
const sameDisk = '0'.repeat(32) as DiskId

/** A value of `statelessEra`: the directory belongs to an ordinary node. */
export const notStateless = 0
/** A value of `statelessEra`: the directory is being emptied. */
export const discardedEra = -1

/** How far `termLimit` is set ahead of the term, so that few elections wait for a save of the identity. */
export const spareTerms = 1000

export const identitySchema = message({
  name: 'Identity',
  ...onDisk,
  versions: [0, 0],
  body: {
    /** Increases with every save. Of the file's two slots, the one with the higher value is current. */
    generation: int64,
    clusterId: uuid,
    nodeId,
    diskId,
    confirmed: int64,
    attempted: int64,
    /**
     * Whether the node joins a cluster that already existed. Such a node waits until the Raft leader adds it as a
     * member, whereas any other node starts as a Raft group of one.
     */
    isGuest: tagged(0, 0, bool, false),
    /** Whether the previous incarnation shut down gracefully, so that the disk has everything it acknowledged. */
    wasStopped: tagged(1, 0, bool, false),
    /**
     * Whether the object store belongs to a later generation of the cluster than this directory. The node then does not
     * touch the store until an operator accepts the data loss.
     */
    isOlder: tagged(2, 0, bool, false),
    /**
     * If the directory holds an older state of its cluster, as after a restore, the era in which the next start begins
     * a new cluster generation (`generations.ts`). Otherwise -1.
     */
    newLife: tagged(3, 0, int64, goesOn),
    /**
     * The next segment id in the restored metadata. If the cluster's ids are far beyond it, another node has already
     * begun the new generation. Recorded at the first start, because later starts may already have the new ids.
     */
    segmentIdBefore: tagged(4, 0, int64, unknownId),
    /**
     * Whether the cluster refused this directory at the last start. `tidelog rejoin` may then give the directory a new
     * disk id.
     */
    wasRefused: tagged(5, 0, bool, false),
    /**
     * Whether the directory lacks writes that the node had acknowledged to other nodes. The node then refuses to start
     * under this disk id.
     */
    hasLostState: tagged(6, 0, bool, false),
    /**
     * After `tidelog rejoin` has given the directory a new disk id, the old id that the journal's files still carry.
     */
    journalDiskId: tagged(7, 0, diskId, sameDisk),
    /**
     * After `tidelog rejoin`, the last incarnation under the old disk id whose acknowledged records are all in this
     * directory. Reset to -1 once the cluster has restored the records that only this directory has.
     */
    takesBack: tagged(8, 0, int64, -1),
    /**
     * The era in which a `--stateless` node began to use this directory. The directory is emptied if the object store
     * has a later era.
     */
    statelessEra: tagged(14, 0, int64, notStateless),
    /**
     * No term in the journal is higher, so this bounds what corruption of the journal can make the node forget. -1 for
     * a standalone broker, and after a run of release 0.8.0 or earlier.
     */
    termLimit: tagged(20, 0, int64, -1),
    /** After corruption of the journal, the terms up to which votes and entries may be lost (`raft/damage.ts`). */
    lostVotesThrough: tagged(21, 0, int64, -1),
    lostEntriesThrough: tagged(22, 0, int64, -1),
  },
})

export type NodeIdentity = Body<typeof identitySchema>

const path = 'identity'
const slotBytes = 512

/** Reads the node's identity file. Returns null if there is none, as at the first start. */
export async function loadIdentity(disk: Disk): Promise<NodeIdentity | null> {
  const bytes = await readWholeFile(disk, path)
  if (bytes === null) return null
  const copies = [0, 1].map(slot => loadSlot(bytes, slot))
  let newest: NodeIdentity | null = null
  for (const copy of copies) {
    if (!(copy instanceof TidelogError) && copy.generation > (newest?.generation ?? -1)) newest = copy
  }
  if (newest === null) throw copies[0]
  return newest
}

/**
 * Saves the identity by overwriting the older of the two slots in the file. This allocates no disk space, so a node can
 * start on a full disk. Each slot is one sector, so the other slot stays intact even if this write is torn.
 */
export async function saveIdentity(disk: Disk, identity: NodeIdentity): Promise<NodeIdentity> {
  const saved = { ...identity, generation: identity.generation + 1 }
  const slot = encodeSlot(saved)
  if ((await readWholeFile(disk, path)) === null) await replaceFile(disk, path, [slot, slot])
  else {
    const file = await disk.open(path, 'write')
    try {
      await file.write([slot], (saved.generation % 2) * slotBytes)
      await syncFile(file, path)
    } catch (error) {
      // Close the file so that a retry opens a new descriptor. After a failed fsync, this one would wrongly report
      // success.
      await file.close().catch(() => {})
      throw error
    }
    await file.close()
  }
  return saved
}

export function newIdentity(random: Random, nodeId: NodeId): NodeIdentity {
  return {
    generation: 0,
    clusterId: randomId(random),
    nodeId,
    diskId: randomId(random) as string as DiskId,
    confirmed: 0,
    attempted: 0,
    isGuest: false,
    wasStopped: false,
    isOlder: false,
    wasRefused: false,
    hasLostState: false,
    journalDiskId: sameDisk,
    takesBack: -1,
    statelessEra: notStateless,
    termLimit: -1,
    lostVotesThrough: -1,
    lostEntriesThrough: -1,
    ...inGeneration,
  }
}

/**
 * Whether a node has ever registered from this directory. A restore from the object store also sets `confirmed`, but
 * saves the identity only once, which leaves `generation` at 1.
 */
export const hasRun = ({ confirmed, generation }: NodeIdentity): boolean => confirmed > 0 && generation > 1

/** Whether the directory is rejoining and the cluster has not accepted its new disk id yet. */
export const isRejoining = ({ takesBack, confirmed }: NodeIdentity): boolean => takesBack >= 0 && confirmed === 0

export const journalDiskOf = ({ diskId, journalDiskId }: NodeIdentity): DiskId =>
  journalDiskId === sameDisk ? diskId : journalDiskId

/** The identity fields for a node that continues in the current cluster generation. */
export const inGeneration = { newLife: goesOn, segmentIdBefore: unknownId }
/** The identity fields for a directory that holds an older state of its cluster, and so must begin a new generation. */
export const ofOlderState = { newLife: sameEra, segmentIdBefore: unknownId }

/** 128 random bits, but never all zeros, which means "no id". */
export function randomId(random: Random): TopicId {
  const bytes = random.bytes(16)
  bytes[0] = (bytes[0] as number) | 1
  return bytes.toString('hex') as TopicId
}

function encodeSlot(identity: NodeIdentity): Buffer {
  const slot = Buffer.alloc(slotBytes)
  let at = 2
  for (const chunk of encodeWhole(identitySchema, identity)) at += chunk.copy(slot, at)
  slot.writeUInt16BE(at - 2, 0)
  return slot
}

function loadSlot(bytes: Buffer, slot: number): NodeIdentity | TidelogError {
  const from = slot * slotBytes
  try {
    const length = bytes.length < from + slotBytes ? 0 : bytes.readUInt16BE(from)
    return decodeWhole(bytes.subarray(from + 2, from + 2 + length), path, identitySchema)
  } catch (error) {
    if (error instanceof TidelogError) return error
    throw error
  }
}
