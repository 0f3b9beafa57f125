/**
 * The events of the audit trail; docs/audit.md describes each. They have names and amounts, and never a password, a
 * token, a job's id or any part of a record.
 */
import type { Offsets } from '../../engine/api/events.ts'

export type AuditEvent = ChangeEvent | RepeatedEvent

/** An administrative change, which always gets its own entry. An amount is null if only another node knows it. */
export type ChangeEvent =
  | Of<'topic created', { topic: string; partitions: number; configs: Configs }>
  | Of<'topic grown', { topic: string; from: number; partitions: number }>
  | Of<'topic configured', { topic: string; configs: Configs }>
  | Of<'topic deleted', { topic: string; partitions: number; records: number; bytes: number }>
  | Of<'records deleted', { topic: string; partition: number; records: number | null; start: number }>
  | Of<'lost records given up', Offsets>
  | Of<'table removed', { topic: string; topicId: string }>
  | Of<'promotion requested', { topic: string }>
  | Of<'replication changed', { topic: string; replicationFactor: number }>
  | Of<'partition reassigned', { topic: string; partition: number; replicas: readonly number[] | null }>
  | Of<'leader elected', { topic: string; partition: number; leader: number }>
  | Of<'transaction ended', { topic: string; partition: number; producerId: number; isCommit: boolean }>
  | Of<'group configured', { group: string; configs: Configs }>
  | Of<'group deleted' | 'offsets deleted' | 'offsets reset', { group: string; offsets: number | null }>
  | Of<'member removed', { group: string; instance: string }>
  | Of<'queue created', { group: string; topic: string }>
  | Of<'queue cleared', { group: string; topic: string; jobs: number | null }>
  | Of<'dead jobs retried' | 'dead jobs discarded', { group: string; jobs: number | null }>
  | Of<'schedule set' | 'schedule removed', { topic: string; schedule: string }>
  | Of<'acl created' | 'acl deleted', { acl: Readonly<Record<string, string>> }>
  | Of<'user created' | 'user changed' | 'user deleted', { user: string; set: string[]; removed: string[] }>
  | Of<'user promoted' | 'user demoted', { user: string }>
  | Of<'sessions ended', { user: string; sessions: number; unreachedNodes: readonly number[] }>
  | Of<'quota changed', { entity: Configs; quota: string; limit: number | null }>
  | Of<'tenant added' | 'tenant changed' | 'tenant removed', { tenant: string; limits: object }>
  | Of<'schema registered', { subject: string; version: number; schemaId: number | null }>
  | Of<'schemas deleted', { subject: string; versions: readonly number[]; isPermanent: boolean }>
  | Of<'subject configured', { subject: string; compatibility: string; mode: string }>
  | Of<'schema ids reserved' | 'sweep resumed' | 'audit started' | 'audit stopped'>
  /** `broker` is a node's id, or `default` for the whole cluster. */
  | Of<'broker configured', { broker: string; configs: Configs }>
  | Of<'node draining' | 'node undrained' | 'node lost' | 'node removed', { broker: number }>
  | Of<'recovery accepted', { topic: string | null; partition: number; missingNodes: readonly number[] }>
  | Of<'backup begun', { files: number }>
  | Of<'audit events lost', { events: number }>

/** An event that clients may repeat often. The first occurrence is written, and later ones are counted. */
export type RepeatedEvent =
  | Of<'logged in', { mechanism: string; displayName?: string; groups?: readonly string[]; moreGroups?: number }>
  | Of<'login failed', { mechanism: string; cause: string; displayName?: string; subject?: string }>
  | Of<'logged out' | 'offsets copied'>
  | Of<'access denied', { operation: string; resourceType: string; resourceName: string }>
  | Of<'offsets committed' | 'job cancelled' | 'job promoted', { group: string; topic: string }>
  | Of<'job retried' | 'job discarded', { group: string; topic: string }>
  | Of<'topic read' | 'records exported', { topic: string }>

const repeated: Readonly<Record<RepeatedEvent['event'], true>> = {
  'logged in': true,
  'login failed': true,
  'logged out': true,
  'offsets copied': true,
  'access denied': true,
  'offsets committed': true,
  'job cancelled': true,
  'job promoted': true,
  'job retried': true,
  'job discarded': true,
  'topic read': true,
  'records exported': true,
}

export const isRepeated = (event: AuditEvent['event']): boolean => event in repeated

type Of<Name extends string, Details = unknown> = { readonly event: Name } & Readonly<Details>

/** The new values by name. Null is the default. */
type Configs = Readonly<Record<string, string | null>>

/** Where a request came from. */
export interface Origin {
  /** The name of a Kafka listener, `http`, `text`, `forwarded` or `internal`. Null for a login. */
  readonly listener: string | null
  /** Empty for `internal`. */
  readonly address: string
  readonly clientId: string | null
}

/** The origin of what the nodes themselves and an embedding program do. */
export const internalOrigin: Origin = { listener: 'internal', address: '', clientId: null }

export interface Actor extends Origin {
  /** Null if a failed login names no existing user. */
  readonly principal: string | null
}

/** `unknown`: the change timed out or failed midway, and may have been applied. */
export type AuditOutcome = 'success' | 'failure' | 'unknown'

/** An event as it is written to the log and the topic. */
export interface AuditEntry extends Actor {
  /** The node's id, the time of its start and `sequence`. */
  readonly id: string
  readonly sequence: number
  readonly timeMs: number
  readonly action: AuditEvent['event']
  readonly outcome: AuditOutcome
  /** How many occurrences the entry stands for. */
  readonly count: number
  readonly details: object
}
