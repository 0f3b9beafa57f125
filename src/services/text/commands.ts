/** The grammar of the text protocol. A command is a keyword, usually a topic, and the rest of the line. */
import { type AccessRule, clusterRule, type OpenRule, topicRule } from '../../broker/access/api-permissions.ts'
import type { Acknowledgement } from '../queues/model/api.ts'

export type TextCommand =
  | { readonly do: 'register' | 'state'; readonly topic: string }
  | { readonly do: 'put'; readonly topic: string; readonly payload: string }
  /** A null `group` means the default group, shared by all clients that name none. */
  | { readonly do: 'get' | 'skip'; readonly topic: string; readonly group: string | null }
  | {
      readonly do: 'fetch'
      readonly topic: string
      readonly segment: number
      readonly offset: number
      readonly partition: number
    }
  | { readonly do: 'later'; readonly topic: string; readonly delayMs: number; readonly payload: string }
  | { readonly do: 'take'; readonly topic: string; readonly group: string; readonly waitMs: number }
  | {
      readonly do: 'acknowledge'
      readonly topic: string
      readonly group: string
      readonly acknowledgement: Acknowledgement
    }
  | { readonly do: 'metrics' | 'help' }
  /** Invalid input, with the error reply to send. */
  | { readonly do: 'refuse'; readonly reply: string }

/** The reply to `HELP`. It is a single line, so that it also reads as one reply in a terminal. */
export const helpText =
  'OK REGISTER topic | PUT topic text | GET topic [group] | SKIP topic [group] | FETCH topic segment offset [partition] | LATER topic ms text | TAKE topic group [ms] | ACCEPT topic group receipt | REJECT topic group receipt | RENEW topic group receipt | RELEASE topic group receipt [ms] | STATE topic | METRICS | HELP'

/** Parses a command. Trailing whitespace is dropped, also from the text of `PUT`. All other whitespace is preserved. */
export function parseCommand(text: string): TextCommand {
  const [op, topic, rest] = splitInThree(withoutTrailingSpace(text))
  switch (op) {
    case 'PUT':
      if (topic === null) return refuse('ERR PUT requires a topic')
      return rest === null ? refuse('ERR PUT requires a payload') : { do: 'put', topic, payload: rest }
    case 'GET':
    case 'SKIP':
      if (topic === null) return refuse(`ERR ${op} requires a topic`)
      return { do: op === 'GET' ? 'get' : 'skip', topic, group: rest }
    case 'FETCH':
      return topic === null ? refuse('ERR FETCH requires a topic') : fetchOf(topic, rest ?? '')
    case 'LATER':
      return topic === null ? refuse('ERR LATER requires a topic') : laterOf(topic, rest ?? '')
    case 'TAKE':
      return topic === null ? refuse('ERR TAKE requires a topic') : takeOf(topic, rest ?? '')
    case 'ACCEPT':
    case 'REJECT':
    case 'RENEW':
    case 'RELEASE':
      return topic === null ? refuse(`ERR ${op} requires a topic`) : acknowledgeOf(op, topic, rest ?? '')
    case 'REGISTER':
    case 'STATE':
      if (topic === null) return refuse(`ERR ${op} requires a topic`)
      return { do: op === 'STATE' ? 'state' : 'register', topic }
    case 'METRICS':
      return { do: 'metrics' }
    case 'HELP':
      return { do: 'help' }
    default:
      return refuse('ERR unknown command')
  }
}

function fetchOf(topic: string, rest: string): TextCommand {
  const numbers = rest.length > 100 ? null : /^(\d{1,15}) (\d{1,15})(?: (\d{1,9}))?$/.exec(rest)
  if (numbers === null) return refuse('ERR FETCH requires a segment and an offset')
  const [, segment, offset, partition = '0'] = numbers
  return { do: 'fetch', topic, segment: Number(segment), offset: Number(offset), partition: Number(partition) }
}

function laterOf(topic: string, rest: string): TextCommand {
  const [start = '', delay] = /^(\d{1,15})(?: |$)/.exec(rest) ?? []
  if (delay === undefined) return refuse('ERR LATER requires a delay in milliseconds')
  const payload = rest.slice(start.length)
  return payload === ''
    ? refuse('ERR LATER requires a payload')
    : { do: 'later', topic, delayMs: Number(delay), payload }
}

function takeOf(topic: string, rest: string): TextCommand {
  const [, group, wait = '0'] = /^([^ ]{1,249})(?: (\d{1,15}))?$/.exec(rest) ?? []
  if (group === undefined) return refuse('ERR TAKE requires a group, and may have a wait in milliseconds')
  return { do: 'take', topic, group, waitMs: Number(wait) }
}

function acknowledgeOf(op: string, topic: string, rest: string): TextCommand {
  const [, group, receipt, delay] = /^([^ ]{1,249}) ([^ ]{1,249})(?: (\d{1,15}))?$/.exec(rest) ?? []
  if (group === undefined || receipt === undefined || (delay !== undefined && op !== 'RELEASE')) {
    return refuse(`ERR ${op} requires a group and a receipt`)
  }
  const type = op.toLowerCase() as Acknowledgement['type']
  const acknowledgement = { receipt, type, ...(delay !== undefined && { delayMs: Number(delay) }) }
  return { do: 'acknowledge', topic, group, acknowledgement }
}

export const isQueueCommand = (command: TextCommand): boolean =>
  command.do === 'later' || command.do === 'take' || command.do === 'acknowledge'

/** Whether a command changes state. `GET` and `SKIP` do, because they move a cursor that other clients share. */
export const isChange = (command: TextCommand): boolean =>
  !['fetch', 'state', 'metrics', 'help', 'refuse'].includes(command.do)

const refuse = (reply: string): TextCommand => ({ do: 'refuse', reply })

/** Splits the text at its first two spaces. Missing parts are null. */
function splitInThree(text: string): readonly [string, string | null, string | null] {
  const first = text.indexOf(' ')
  if (first < 0) return [text, null, null]
  const second = text.indexOf(' ', first + 1)
  if (second < 0) return [text.slice(0, first), text.slice(first + 1), null]
  return [text.slice(0, first), text.slice(first + 1, second), text.slice(second + 1)]
}

/** The code points that Unicode defines as white space, which differ slightly from those that `trimEnd` removes. */
const whiteSpace: ReadonlySet<number> = new Set([
  ...[0x09, 0x0a, 0x0b, 0x0c, 0x0d, 0x20, 0x85, 0xa0, 0x1680, 0x2028, 0x2029, 0x202f, 0x205f, 0x3000],
  ...Array.from({ length: 11 }, (_, i) => 0x2000 + i),
])

function withoutTrailingSpace(text: string): string {
  let end = text.length
  while (end > 0 && whiteSpace.has(text.charCodeAt(end - 1))) end--
  return text.slice(0, end)
}

/**
 * The permission that each text command requires. Commands with a group also require the permission of `offsetCommit`.
 */
export const textRules = {
  register: topicRule('CREATE'),
  put: topicRule('WRITE'),
  get: topicRule('READ'),
  skip: topicRule('READ'),
  fetch: topicRule('READ'),
  later: topicRule('WRITE'),
  take: topicRule('READ'),
  acknowledge: topicRule('READ'),
  state: topicRule('DESCRIBE'),
  metrics: clusterRule('DESCRIBE'),
  help: { open: 'it says what can be asked' },
  refuse: { open: 'nothing is done' },
} as const satisfies Record<TextCommand['do'], AccessRule | OpenRule>
