/** Validates topic names by Kafka's rules, which exist because the names become file names and metric names. */
import { auditTopicName, internalTopicNames, offsetsTopicName } from '../cluster/commands.ts'
import { isOwnLetterTopic } from '../security/own-letter-topics.ts'

export const topicNameLengthMax = 249

/**
 * Names that users cannot create: the internal topics, and others that tools would mistake for Kafka's internal state.
 */
const reservedNames: ReadonlySet<string> = new Set(['__cluster_metadata', '__share_group_state', ...internalTopicNames])

/**
 * Whether this is an ordinary topic with the audit topic's name, which clients could create up to release 0.6.0. Only
 * the real audit topic has `tidelog.audit.reads`: those releases refuse that config, and later ones let no client
 * configure either topic.
 */
export const isForeignAuditTopic = (name: string, configs: ReadonlyMap<string, string>): boolean =>
  name === auditTopicName && !configs.has('tidelog.audit.reads')

export function isInternalTopic(name: string): boolean {
  return internalTopicNames.has(name)
}

/** Whether each cluster writes a topic of this name for itself, which a linked copy would prevent. */
export const isNeverLinked = (name: string): boolean => isInternalTopic(name) || isOwnLetterTopic(name)

/** Returns an error message if the topic name is invalid, otherwise null. */
export function topicNameProblem(name: string): string | null {
  if (name === '') return 'A topic name must not be empty.'
  if (name === '.' || name === '..') return "A topic cannot be called '.' or '..'."
  if (name.length > topicNameLengthMax) return `A topic name has at most ${topicNameLengthMax} characters.`
  if (!/^[a-zA-Z0-9._-]+$/.test(name))
    return 'A topic name consists of ASCII letters, digits, dots, underscores and hyphens.'
  return null
}

/** Like `topicNameProblem`, but for a new topic, so it also refuses reserved names. */
export function newTopicNameProblem(name: string): string | null {
  return topicNameProblem(name) ?? (reservedNames.has(name) ? `The topic name ${name} is reserved.` : null)
}

/**
 * Returns a key that is equal for topic names that differ only in dots versus underscores. Such topics collide, because
 * they have the same metric names.
 */
export function collisionKey(name: string): string {
  return name.replaceAll('.', '_')
}

export function canCollide(name: string): boolean {
  return name.includes('.') || name.includes('_')
}

export { offsetsTopicName }
