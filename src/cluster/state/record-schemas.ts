/**
 * The schemas that commands and snapshots share. Also gives fields their branded types, so that decoded values have the
 * types that the rest of the program uses.
 */
import type { DiskId, LeaderEpoch, NodeId, Offset, SegmentId } from '../../base/ids.ts'
import type { ReplicationConfig, SealReason } from '../../chain/segment.ts'
import {
  array,
  bool,
  bytes,
  int8,
  int32,
  int64,
  nullableString,
  string,
  struct,
  type Type,
  uint32,
  uuid,
} from '../../wire/messages/schema.ts'

export const nodeId = int32 as Type<NodeId>
export const diskId = uuid as unknown as Type<DiskId>
export const segmentId = int64 as Type<SegmentId>
export const offset = int64 as Type<Offset>
export const leaderEpoch = int32 as Type<LeaderEpoch>
const flush = string as unknown as Type<ReplicationConfig['flush']>
export const sealReason = string as unknown as Type<SealReason>

/** A broker serves clients and holds no replica; a storage node holds replicas and serves no client. */
export type NodeRole = 'both' | 'broker' | 'storage'
export const nodeRole = string as unknown as Type<NodeRole>

export const replica = struct({ nodeId, diskId, incarnation: int64 })

export const placement = struct({
  writer: nodeId,
  writerIncarnation: int64,
  replicas: array(replica),
  ackQuorum: int32,
})

export const uploadedRange = struct({
  object: string,
  position: int64,
  length: int64,
  base: offset,
  end: offset,
  crc: uint32,
  etag: string,
})

/** A sealed segment's metadata, apart from its replicas and uploads. `originId` is 0 if the segment has none. */
export const sealedSegment = {
  id: segmentId,
  base: offset,
  end: offset,
  writer: nodeId,
  writerIncarnation: int64,
  writeEpoch: int64,
  leaderEpoch,
  ackQuorum: int32,
  bytes: int64,
  maxTimestamp: int64,
  checksum: uint32,
  createdAtMs: int64,
  sealReason,
  originId: segmentId,
}

export const replicationConfig = struct({ replicas: int32, minInsync: int32, flush, uncleanSeal: bool })

/** For some partitions, the nodes that should hold their replicas, with the preferred writer first. */
export const assignments = array(struct({ partition: int32, nodes: array(nodeId) }))

export const topicConfigs = array(struct({ name: string, value: string }))

/** An address at which clients or peers reach a node. `name` is the listener's name. */
export const nodeAddress = struct({ name: string, host: string, port: int32 })

/** Where other nodes reach a node. */
export const peerAddress = struct({ nodeId, host: string, port: int32 })

/** The SCRAM values that are stored instead of a password. */
export const scramKeys = { salt: bytes, iterations: int32, storedKey: bytes, serverKey: bytes }

/** An ACL, with the numeric codes of Kafka's protocol. */
export const acl = struct({
  resourceType: int8,
  patternType: int8,
  resourceName: string,
  principal: string,
  host: string,
  operation: int8,
  permission: int8,
})

/** Limits of a tenant, with the names in `security/tenants.ts`. */
export const tenantLimits = array(struct({ name: string, value: int64 }))

/** The entity that a quota applies to. `type` is `user`, `client-id` or `ip`, and a null name means the default. */
export const quotaEntity = array(struct({ type: string, name: nullableString }))
