/**
 * A group's members and epochs. Every change goes through this class, which writes it to the log and updates the
 * indexes.
 */
import { ProtocolError } from '../../../wire/protocol-error.ts'
import type { KindRecord } from '../model/group-record.ts'
import { type Assignment, nothing } from './assignment.ts'
import { PartitionHolders } from './holders.ts'
import {
  type CoreRecord,
  joinEpoch,
  type Member,
  type MemberDetails,
  type Progress,
  type Protocol,
} from './protocol.ts'
import type { GroupStateWriter } from './writer.ts'

export interface LiveMember<D> extends Member<D> {
  details: D
  target: Assignment
  current: Progress
  /** The size of the member's record. */
  bytes: number
  /** When the member's session expires, by the monotonic clock. */
  sessionEndMs: number
  /** The deadline for revoking partitions. Infinity unless the member is revoking any. */
  revocationEndMs: number
  /** The request that a classic member must send next, and its deadline. */
  expected: { readonly request: 'join' | 'sync'; readonly endMs: number } | null
  /**
   * The group epoch that resulted from the member's last join or subscription change. The member waits for a target
   * assignment of that epoch.
   */
  awaitedEpoch: number
  /** Whether the member's details have changed since it was last reconciled. */
  isChanged: boolean
  /** The assignment in the last response; null if that is not known. */
  told: Progress['assigned'] | null
}

export const unassigned: Progress = {
  epoch: joinEpoch,
  previousEpoch: -1,
  state: 'stable',
  assigned: nothing,
  revoking: nothing,
}

const groupOverheadBytes = 4_096
const memberOverheadBytes = 2_048
/**
 * Estimated bytes of memory per byte of a member's record. The record is kept both encoded and as objects, and the
 * member id is in three record keys.
 */
const bytesPerRecordByte = 4

export class MemberRoster<D extends MemberDetails> {
  readonly members = new Map<string, LiveMember<D>>()
  /** The static members, by instance id. */
  readonly statics = new Map<string, LiveMember<D>>()
  readonly holders = new PartitionHolders<Member<D>>()
  epoch = 1
  inputHash = 0
  targetEpoch = 1
  /** When the targets were computed, by the wall clock. For an empty group that is when it became empty. */
  targetMs = 0
  readonly #protocol: Protocol<D>
  readonly #writer: GroupStateWriter
  #recordBytes = 0

  constructor(protocol: Protocol<D>, writer: GroupStateWriter) {
    this.#protocol = protocol
    this.#writer = writer
  }

  get keptBytes(): number {
    const { size } = this.members
    return size === 0 ? 0 : groupOverheadBytes + size * memberOverheadBytes + this.#recordBytes * bytesPerRecordByte
  }

  /** The size of a member's record; Infinity if it cannot be encoded. */
  measure(memberId: string, instanceId: string | null, details: D): number {
    try {
      return sizeOf(this.#protocol.encode({ of: 'member', memberId, value: { instanceId, details } }))
    } catch (error) {
      if (error instanceof ProtocolError) return Number.POSITIVE_INFINITY
      throw error
    }
  }

  raiseEpoch(): void {
    this.epoch += 1
    this.writeEpoch()
  }

  writeEpoch(): void {
    this.#write({ of: 'epoch', value: { epoch: this.epoch, inputHash: this.inputHash } })
  }

  /** Records that the members' targets are up to date for the current group epoch. */
  targetsComputed(nowMs: number): void {
    this.targetEpoch = this.epoch
    this.targetMs = nowMs
    this.#write({ of: 'targetEpoch', value: { epoch: this.epoch, timestampMs: nowMs } })
  }

  add(member: Member<D>): LiveMember<D> {
    const { memberId, instanceId, details, target, current } = member
    const added = this.#insert(member)
    this.#write({ of: 'member', memberId, value: { instanceId, details } })
    this.#write({ of: 'target', memberId, value: target })
    this.#write({ of: 'current', memberId, value: current })
    return added
  }

  remove(member: LiveMember<D>): void {
    const { memberId, instanceId } = member
    this.members.delete(memberId)
    if (instanceId !== null) this.statics.delete(instanceId)
    this.#recordBytes -= member.bytes
    this.#protocol.onMember?.(member.details, null)
    this.#move(member, member.current, unassigned)
    this.#erase(memberId)
  }

  setDetails(member: LiveMember<D>, details: D): void {
    const { memberId, instanceId } = member
    const bytes = sizeOf(this.#write({ of: 'member', memberId, value: { instanceId, details } }))
    this.#protocol.onMember?.(member.details, details)
    this.#recordBytes += bytes - member.bytes
    member.bytes = bytes
    member.details = details
    member.isChanged = true
  }

  setTarget(member: LiveMember<D>, target: Assignment): void {
    member.target = target
    this.#write({ of: 'target', memberId: member.memberId, value: target })
  }

  setCurrent(member: LiveMember<D>, current: Progress): void {
    this.#move(member, member.current, current)
    member.current = current
    this.#write({ of: 'current', memberId: member.memberId, value: current })
  }

  /**
   * Restores the state from the newest record of each key. The records may come from different writes, including
   * partial ones.
   */
  load(records: readonly CoreRecord<D>[]): void {
    const targets = new Map<string, Assignment | null>()
    const currents = new Map<string, Progress | null>()
    for (const record of records) {
      if (record.of === 'target') targets.set(record.memberId, record.value)
      if (record.of === 'current') currents.set(record.memberId, record.value)
      if (record.of === 'epoch' && record.value !== null) Object.assign(this, record.value)
      if (record.of === 'targetEpoch' && record.value !== null) {
        this.targetEpoch = record.value.epoch
        this.targetMs = record.value.timestampMs
      }
    }
    // Two stored members share an instance id only if one is the former incarnation of a static member, which had left.
    // Sorting by member epoch keeps the newer one.
    const members = records
      .flatMap(record => (record.of === 'member' && record.value !== null ? { ...record, ...record.value } : []))
      .map(({ memberId, instanceId, details }) => {
        const target = targets.get(memberId) ?? nothing
        return { memberId, instanceId, details, target, current: currents.get(memberId) ?? unassigned }
      })
      .sort((a, b) => b.current.epoch - a.current.epoch)
    for (const member of members) {
      if (member.instanceId !== null && this.statics.has(member.instanceId)) this.#erase(member.memberId)
      else this.#insert(member)
    }
    for (const memberId of new Set([...targets.keys(), ...currents.keys()]))
      if (!this.members.has(memberId)) this.#erase(memberId)
    const highest = Math.max(this.targetEpoch, members[0]?.current.epoch ?? 0)
    if (highest <= Math.min(this.epoch, this.targetEpoch)) return
    // A member's epoch is ahead of the group's epochs, because a log rewrite appended older epoch records after the
    // records of a failed write. Raise the group's epochs, since a member's epoch must never decrease.
    this.targetEpoch = highest
    this.epoch = Math.max(this.epoch, highest)
    this.raiseEpoch()
  }

  #insert({ memberId, instanceId, details, target, current }: Member<D>): LiveMember<D> {
    const member: LiveMember<D> = {
      memberId,
      instanceId,
      details,
      target,
      current,
      bytes: this.measure(memberId, instanceId, details),
      sessionEndMs: Number.POSITIVE_INFINITY,
      revocationEndMs: Number.POSITIVE_INFINITY,
      expected: null,
      awaitedEpoch: 0,
      isChanged: true,
      told: null,
    }
    this.members.set(memberId, member)
    if (instanceId !== null) this.statics.set(instanceId, member)
    this.#recordBytes += member.bytes
    this.#protocol.onMember?.(null, details)
    this.#move(member, unassigned, current)
    return member
  }

  #move(member: Member<D>, from: Progress, to: Progress): void {
    const free = this.#protocol.isFree === null ? null : this.holders.move(member, from, to)
    if (free !== null) this.#writer.whenDurable(free)
  }

  #erase(memberId: string): void {
    for (const kind of ['current', 'target', 'member'] as const) this.#write({ of: kind, memberId, value: null })
  }

  #write(change: CoreRecord<D>): KindRecord {
    const record = this.#protocol.encode(change)
    const place = change.value === null ? 'tombstone' : change.of
    // Responses do not wait for a target assignment to be durable, because a new coordinator runs the assignor again
    // anyway.
    this.#writer.change({ place, record }, change.of === 'member' || change.of === 'current' ? change.memberId : null)
    return record
  }
}

function sizeOf({ key, value }: KindRecord): number {
  return key.length + (value?.length ?? 0)
}
