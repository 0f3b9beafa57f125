/**
 * The commands that change the metadata: their types, their encoding (docs/formats/metadata.md) and the feature level
 * that each needs. A command is an envelope (type, body version, request id, feature level) and a body, whose schema is
 * in `state/command-schemas.ts`.
 *
 * Every node must interpret a command identically, or the nodes' metadata diverges. So a command is proposed only after
 * the cluster has finalized its feature level. The level in the envelope lets a node decide what to do even with a
 * command that it does not know.
 */

import {
  assignedReplicas,
  auditTrail,
  compaction,
  diskless,
  firstFeatureLevel,
  jaasFiles,
  jobHistory,
  jobOptions,
  jobs,
  kafka44,
  links,
  namedSuperUsers,
  schemaGuids,
  subnetAcls,
  tables,
  tieredStorage,
} from '../base/feature-levels.ts'
import type { TopicId } from '../base/ids.ts'
import {
  type Body,
  bytes,
  type Draft,
  int8,
  int16,
  int64,
  type Message,
  message,
  tagged,
  uuid,
} from '../wire/messages/schema.ts'
import { decodeRecord, encodeRecord, onDisk } from '../wire/on-disk.ts'
import { commandSchemas } from './state/command-schemas.ts'

/** The config that a topic has if it is or was linked (`config/topic-link.ts`). */
export const linkStateConfig = 'tidelog.link.state'
export const offsetsTopicName = '__consumer_offsets'
/** No transaction can begin before this topic exists. */
export const transactionTopicName = '__transaction_state'
export const schedulesTopicName = '__queue_schedules'
export const auditTopicName = '__tidelog_audit'
/** The topics of the coordinators' state and of the audit trail. Clients may read them, but not write or delete. */
export const internalTopicNames: ReadonlySet<string> = new Set([
  offsetsTopicName,
  transactionTopicName,
  schedulesTopicName,
  auditTopicName,
])

const envelope = message({
  name: 'Command',
  ...onDisk,
  versions: [0, 0],
  /**
   * The request id makes a retry after an unknown outcome harmless: the retry gets the outcome of the first attempt.
   */
  body: {
    type: int8,
    version: int16,
    requestId: uuid,
    body: bytes,
    level: tagged(0, 0, int16, firstFeatureLevel),
    /**
     * How much of the metadata log the proposing node had applied (`Metadata.applied`) at its first attempt, or -1 if
     * unknown.
     */
    seen: tagged(1, 0, int64, -1),
  },
})

type Schemas = typeof commandSchemas
export type CommandName = keyof Schemas
/** A command as it is proposed. Fields with a default may be left out. */
export type Command = { [Name in CommandName]: { readonly do: Name } & Draft<Schemas[Name]['schema']> }[CommandName]
export type CommandOf<Name extends CommandName> = Extract<Command, { readonly do: Name }>
/** A decoded command, in which every field is present. */
export type ReadCommand = { [Name in CommandName]: { readonly do: Name } & Body<Schemas[Name]['schema']> }[CommandName]

export interface DecodedCommand {
  readonly requestId: TopicId
  readonly seen: number
  readonly command: ReadCommand
}

/** A command whose type or version this release does not know. */
export interface UnknownCommand {
  readonly requestId: TopicId
  readonly seen: number
  readonly unknownType: number
  readonly version: number
  readonly level: number
}

const namesByType = new Map<number, CommandName>(
  (Object.keys(commandSchemas) as CommandName[]).map(name => [commandSchemas[name].type, name]),
)

/**
 * The feature level that a command needs: the level in `commandSchemas`, or a higher one if only newer releases
 * understand the command's content.
 */
export function levelOf(command: Command): number {
  if ('configs' in command && command.configs?.some(({ name }) => isNewInKafka44(name))) return kafka44
  if (command.do === 'changeUsers' && (command.hasNamedSuperUsers || command.demotions?.length)) return namedSuperUsers
  if (command.do === 'changeUsers' && command.isOfJaasFile) return jaasFiles
  if (command.do === 'changeAcls' && command.matchesSubnets) return subnetAcls
  if (/true/i.test(topicConfigIn(command, 'tidelog.table') ?? '')) return tables
  if (/true/i.test(topicConfigIn(command, 'tidelog.audit.reads') ?? '')) return auditTrail
  if (command.do === 'registerSchema' && command.guid) return schemaGuids
  if (/true/i.test(topicConfigIn(command, 'tidelog.results.history') ?? '')) return jobHistory
  if (enablesPriorities(command)) return jobOptions
  if (keepsResults(command)) return jobOptions
  if (holdsRetention(command)) return jobs
  if (hasLink(command)) return links
  if ('replication' in command && command.replication?.flush === 'store') return diskless
  if (isTieredAndCompacted(command)) return diskless
  if (hasAssignments(command)) return assignedReplicas
  if (hasOwnId(command) || beginsTransactions(command)) return compaction
  return isUploadedWhole(command) ? tieredStorage : commandSchemas[command.do].level
}

/** Whether release 0.7.0 would ignore this stored config of a topic, a group or the brokers. */
export const isNewInKafka44 = (name: string): boolean => configsOfKafka44.test(name)

const configsOfKafka44 =
  /^(?:max\.decompressed\.|(?:log\.)?remote\.copy\.lag\.|errors\.deadletterqueue\.(?:auto\.|topic\.name\.prefix)|streams\.(?:assignor|rack|acceptable|task|num\.warmup)\.|.*\.assignor\.offload\.)/

/**
 * Whether the command makes a topic both tiered and compacted. Older releases would replace uploaded segments with
 * compacted ones that they never upload.
 */
function isTieredAndCompacted(command: Command): boolean {
  const configOf = (name: string) => topicConfigIn(command, name)?.toLowerCase() ?? ''
  return configOf('remote.storage.enable') === 'true' && configOf('cleanup.policy').includes('compact')
}

/** Older releases would ignore the config, and delete unfinished jobs. */
const holdsRetention = (command: Command) => Boolean(topicConfigIn(command, 'tidelog.retention.share.groups'))

const enablesPriorities = (command: Command) =>
  (command.do === 'createTopic' || command.do === 'configureTopic') &&
  command.configs?.some(({ name, value }) => name === 'tidelog.share.priority.enable' && /true/i.test(value)) === true

/** Older releases would ignore the config, and finish jobs without storing their ends. */
const keepsResults = (command: Command) => Number(topicConfigIn(command, 'tidelog.results.ms')) > 0

const hasLink = (command: Command) => topicConfigIn(command, linkStateConfig) !== undefined

function topicConfigIn(command: Command, name: string): string | undefined {
  if (command.do !== 'createTopic' && command.do !== 'configureTopic') return undefined
  return command.configs?.find(one => one.name === name)?.value
}

const hasAssignments = (command: Command) => 'assignments' in command && (command.assignments?.length ?? 0) > 0

const beginsTransactions = (command: Command) => command.do === 'createTopic' && command.name === transactionTopicName

const isUploadedWhole = (command: Command) =>
  command.do === 'replaceSealed' && (command.compacted?.archive?.length ?? 0) > 0

const hasOwnId = (command: Command) => command.do === 'replaceSealed' && (command.compacted?.id ?? 0) !== 0

/**
 * Encodes a command. `seen` is the proposing node's `Metadata.applied` at the first attempt, and is the same in every
 * retry.
 */
export function encodeCommand(command: Command, requestId: TopicId, seen = -1): Buffer {
  const { type, schema } = commandSchemas[command.do]
  const version = schema.versions[1]
  const body = encodeRecord(schema as Message, command, version)
  return encodeRecord(envelope, { type, version, requestId, body, level: levelOf(command), seen })
}

/** Decodes a command. Throws a `ProtocolError` if the bytes are malformed. */
export function decodeCommand(encoded: Buffer): DecodedCommand | UnknownCommand {
  const { type, version, requestId, body, level, seen } = decodeRecord(envelope, encoded)
  const name = namesByType.get(type)
  const schema = name === undefined ? undefined : (commandSchemas[name].schema as Message)
  if (name === undefined || schema === undefined || version < 0 || version > schema.versions[1]) {
    return { requestId, seen, unknownType: type, version, level }
  }
  const value = decodeRecord(schema, body, version) as object
  return { requestId, seen, command: { do: name, ...value } as ReadCommand }
}

export type { Outcome, Refusal } from './outcome.ts'
