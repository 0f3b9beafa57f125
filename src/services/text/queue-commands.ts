/** The text commands that work on a queue: LATER, TAKE, ACCEPT, REJECT, RELEASE and RENEW. */
import { isUtf8 } from 'node:buffer'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { queuesOf } from '../queues/service.ts'
import type { TextCommand } from './commands.ts'

type CommandOf<Verb> = Extract<TextCommand, { readonly do: Verb }>

export type QueueReply = { readonly text: string; readonly settled?: (isSent: boolean) => void } | Refused

/**
 * Maximum wait of a `TAKE`. Longer waits are cut short, so that the user's ACLs are checked again with the next
 * command.
 */
const waitMsMax = 30_000
const ok = { text: 'OK' }

export async function later(gateway: Gateway, { topic, delayMs, payload }: CommandOf<'later'>): Promise<QueueReply> {
  return (await gateway.addRecords(topic, [{ value: Buffer.from(payload), delayMs }])).refusal ?? ok
}

export async function take(gateway: Gateway, command: CommandOf<'take'>, signal: AbortSignal): Promise<QueueReply> {
  const { topic, group: groupId, waitMs } = command
  const taken = await queuesOf(gateway).take({ groupId, topic, waitMs: Math.min(waitMs, waitMsMax), signal })
  if (taken.error !== 'NONE') return taken
  const [record] = taken.records
  if (record === undefined) return { text: 'EMPTY' }
  const { receipt, deliveryCount, value } = record
  if (value !== null && isUtf8(value)) {
    return { text: `OK ${receipt} ${deliveryCount} ${value}`, settled: isSent => isSent || taken.releaseUndelivered() }
  }
  // The value is not text, so release the record as a failed delivery. Another client may be able to read it; otherwise
  // it eventually becomes a dead letter.
  await queuesOf(gateway).acknowledge(groupId, topic, [{ receipt, type: 'release' }])
  return { text: 'ERR value is not text' }
}

export async function acknowledge(gateway: Gateway, command: CommandOf<'acknowledge'>): Promise<QueueReply> {
  const done = await queuesOf(gateway).acknowledge(command.group, command.topic, [command.acknowledgement])
  const [result = done] = done.error === 'NONE' ? done.results : []
  if (result.error === 'INVALID_RECORD_STATE') return { text: 'ERR lock lost' }
  return result.error === 'NONE' ? ok : result
}
