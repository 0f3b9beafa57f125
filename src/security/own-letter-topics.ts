/** Names the topics in which the broker keeps dead jobs. No ACL gives access to such a name. */
import { hash } from 'node:crypto'

/**
 * The topic in which the broker keeps the dead jobs of a queue that names none. It begins like the group's id, and so
 * counts for the same tenant. The hash keeps apart the ids that differ only in what is replaced or cut off.
 */
export function ownLetterTopicOf(groupId: string): string {
  const readable = groupId.replace(/[^\w.-]/g, '_').slice(0, 200)
  return `dlq.${readable}__dead-${hash('sha256', groupId, 'hex').slice(0, 24)}`
}

export const isOwnLetterTopic = (name: string): boolean => /^dlq\..*__dead-[0-9a-f]{24}$/.test(name)
