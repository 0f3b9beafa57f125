/**
 * Who a node is (docs/formats/identity.md): written at the first start, kept in the data directory. The incarnation counts
 * starts; `attempted` is stored before the node registers with it and `confirmed` afterwards, so that a crash between the two
 * locks nobody out, while an old copy of the directory is recognised.
 */
import { TidelogError } from '../base/errors.ts'
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import type { Disk } from '../io/disk.ts'
import type { Random } from '../io/random.ts'
import { decodeWhole, encodeWhole, readWholeFile, replaceFile, syncFile } from '../log/whole-file.ts'
import { type Body, bool, int64, message, tagged, uuid } from '../wire/messages/schema.ts'
import { onDisk } from '../wire/on-disk.ts'
import { diskId, nodeId } from './record-tables.ts'

/** Of `newLife`: there is none to begin. */
export const goesOn = -1
/** Of `newLife`: one for which nobody has claimed an era. */
export const sameEra = 0
/** Of `segmentIdBefore`: nobody has looked yet. */
const unknownId = -1

/** Of `journalDiskId`: it is `diskId`. */
const sameDisk = '0'.repeat(32) as DiskId

/** Of `statelessEra`: the directory of an ordinary node. */
export const notStateless = 0
/** Of `statelessEra`: the directory is being emptied. */
export const discardedEra = -1

export const identityTable = message({
  name: 'Identity',
  ...onDisk,
  versions: [0, 0],
  body: {
    /** Rises with every save; of the two copies the newer counts. */
    generation: int64,
    clusterId: uuid,
    nodeId,
    diskId,
    confirmed: int64,
    attempted: int64,
    /**
     * The cluster was there before this node was. As long as it knows no members of Raft's group it waits to be let in; any other
     * node begins as a group of one.
     */
    isGuest: tagged(0, 0, bool, false),
    /** The last life ended in order: the disk has all that it ever acknowledged. */
    wasStopped: tagged(1, 0, bool, false),
    /** A later life of this directory was found in the object store: it leaves that alone until somebody accepts the loss. */
    isOlder: tagged(2, 0, bool, false),
    /** The directory is an older state of its cluster: the next start begins a new life of it (`lives.ts`), in this era; -1: it goes on. */
    newLife: tagged(3, 0, int64, goesOn),
    /**
     * The next id of a segment as this disk knew it when it was to begin a new life, and had not heard anything of it. Noted at the first
     * start: later ones may know of the life that somebody has begun.
     */
    segmentIdBefore: tagged(4, 0, int64, unknownId),
    /** The cluster refused the last start, so `tidelog rejoin` may make this a new disk. */
    wasRefused: tagged(5, 0, bool, false),
    /** The directory lacks writes that the node had confirmed to others. The node does not start on it as this disk. */
    hasLostState: tagged(6, 0, bool, false),
    /** After a rejoin, the disk id that the journal's files still carry. */
    journalDiskId: tagged(7, 0, diskId, sameDisk),
    /**
     * After a rejoin, until the cluster has taken back what only this directory has; else -1. The directory has every record that this
     * incarnation of the old disk, or an earlier one, acknowledged.
     */
    takesBack: tagged(8, 0, int64, -1),
    /** The era in which a stateless node got this directory. It is emptied when the object store has a later one. */
    statelessEra: tagged(14, 0, int64, notStateless),
  },
})

export type NodeIdentity = Body<typeof identityTable>

const path = 'identity'
const slotBytes = 512

/** Null at the first start. */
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
 * Saves over the older of the two copies. Nothing is allocated, so that a node starts on a full disk; a copy is a sector, and
 * the other one is whole whatever becomes of this.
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
      // Whoever tries again gets another descriptor: this one would say that all is well.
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
    ...inLife,
  }
}

/** A node has registered from this directory. A restore from the store confirms a start too, but saves the identity only once. */
export const hasRun = ({ confirmed, generation }: NodeIdentity): boolean => confirmed > 0 && generation > 1

/** The cluster has not accepted the new disk yet. */
export const isRejoining = ({ takesBack, confirmed }: NodeIdentity): boolean => takesBack >= 0 && confirmed === 0

export const journalDiskOf = ({ diskId, journalDiskId }: NodeIdentity): DiskId =>
  journalDiskId === sameDisk ? diskId : journalDiskId

/** Changes an identity whose cluster goes on in the life that there is. */
export const inLife = { newLife: goesOn, segmentIdBefore: unknownId }
/** Changes that of a directory which is an older state of its cluster. */
export const ofOlderState = { newLife: sameEra, segmentIdBefore: unknownId }

/** 128 random bits; never all zeros, which stands for none. */
export function randomId(random: Random): TopicId {
  const bytes = random.bytes(16)
  bytes[0] = (bytes[0] as number) | 1
  return bytes.toString('hex') as TopicId
}

function encodeSlot(identity: NodeIdentity): Buffer {
  const slot = Buffer.alloc(slotBytes)
  let at = 2
  for (const chunk of encodeWhole(identityTable, identity)) at += chunk.copy(slot, at)
  slot.writeUInt16BE(at - 2, 0)
  return slot
}

function loadSlot(bytes: Buffer, slot: number): NodeIdentity | TidelogError {
  const from = slot * slotBytes
  try {
    const length = bytes.length < from + slotBytes ? 0 : bytes.readUInt16BE(from)
    return decodeWhole(bytes.subarray(from + 2, from + 2 + length), path, identityTable)
  } catch (error) {
    if (error instanceof TidelogError) return error
    throw error
  }
}
