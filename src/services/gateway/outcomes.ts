/** The gateway's refusals, with their messages for the client. */

import type { AccessRule } from '../../broker/access/api-permissions.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

export function unknownTopic(name: string): Refused {
  return { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: `There is no topic ${name}.` }
}

/** No ACL helps a name outside the client's tenant, so `hint` then replaces the missing permission. */
export function denied({ refusal, operation, resource }: AccessRule, name: string, hint = ''): Refused {
  const why = hint === '' ? `; that needs ${operation} on the ${resource}.` : `.${hint}`
  return { error: refusal, message: `Not authorised for ${name}${why}` }
}

export function refuse(error: KafkaErrorName, what: string): Refused {
  return { error: error as Refused['error'], message: messageOf(error, what) }
}

/** Returns the error message for the topic, partition or group named `what`. */
export function messageOf(error: KafkaErrorName, what: string): string {
  switch (error) {
    case 'UNKNOWN_TOPIC_OR_PARTITION':
      return `There is no ${what}, or it was deleted meanwhile.`
    case 'OFFSET_OUT_OF_RANGE':
      return `The offset lies before the first or behind the last record of ${what}.`
    case 'CORRUPT_MESSAGE':
      return `What ${what} has at this offset is damaged.`
    case 'KAFKA_STORAGE_ERROR':
      return `A disk or the object store could not read or write ${what}; try again, and see the broker's log if it lasts.`
    case 'TOPIC_AUTHORIZATION_FAILED':
    case 'GROUP_AUTHORIZATION_FAILED':
    case 'CLUSTER_AUTHORIZATION_FAILED':
      return `Not authorised for ${what}.`
    default:
      return `${what}: ${error}.`
  }
}
